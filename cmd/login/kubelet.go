package login

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

const (
	kubeletAPI = "credentialprovider.kubelet.k8s.io/v1"
	// robotAnnotation of a service account chooses among the robots that trust it. noRobot is a user name that no robot can have.
	robotAnnotation = "pontoon/robot"
	noRobot         = "_kubelet"
)

// kubeletRequest and kubeletResponse are those of k8s.io/kubelet/pkg/apis/credentialprovider/v1 (KEP-4412).
type kubeletRequest struct {
	APIVersion  string            `json:"apiVersion"`
	Kind        string            `json:"kind"`
	Image       string            `json:"image"`
	Token       string            `json:"serviceAccountToken"`
	Annotations map[string]string `json:"serviceAccountAnnotations"`
}

type kubeletResponse struct {
	APIVersion    string                `json:"apiVersion"`
	Kind          string                `json:"kind"`
	CacheKeyType  string                `json:"cacheKeyType"`
	CacheDuration string                `json:"cacheDuration"`
	Auth          map[string]credential `json:"auth,omitempty"`
}

func (p Program) credentialProvider() *cobra.Command {
	return &cobra.Command{
		Use: "credential-provider HOST[:PORT]", Short: "Run as a kubelet credential provider, so that pods need no pull secret",
		Long: "The kubelet runs this command with a CredentialProviderRequest on standard input. The response uses the pod's service\n" +
			"account token as the password, only for images from this registry. The command reads no files and opens no connections.",
		Example: "  pontoon credential-provider registry.example.com < request.json",
		Args:    p.Exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "" || strings.ContainsAny(args[0], "/*?@ ") {
				return p.Usage(cmd, "expected HOST or HOST:PORT as used in image names, without a scheme, path or wildcard")
			}
			var r kubeletRequest
			if err := decode(cmd.InOrStdin(), "the kubelet's request", &r); err != nil {
				return err
			}
			if r.APIVersion != kubeletAPI || r.Kind != "CredentialProviderRequest" {
				return fmt.Errorf("got a %.80q of %.80q, expected a CredentialProviderRequest of %s", r.Kind, r.APIVersion, kubeletAPI)
			}
			return p.ShowJSON(r.answer(args[0]))
		},
	}
}

// answer is never to be cached: so no pod pulls with the token of another or with an expired one, whatever cacheType says.
// The kubelet keeps the tokens themselves.
func (r kubeletRequest) answer(host string) kubeletResponse {
	out := kubeletResponse{APIVersion: kubeletAPI, Kind: "CredentialProviderResponse", CacheKeyType: "Registry", CacheDuration: "0s"}
	if r.Token != "" && strings.HasPrefix(r.Image, host+"/") {
		robot := strings.TrimPrefix(strings.TrimSpace(r.Annotations[robotAnnotation]), "robot:")
		out.Auth = map[string]credential{host: {cmp.Or(robot, noRobot), r.Token}}
	}
	return out
}
