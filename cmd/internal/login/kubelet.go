package login

import (
	"cmp"
	"fmt"
	"io"
	"strings"
)

const (
	kubeletAPI = "credentialprovider.kubelet.k8s.io/v1"
	// robotAnnotation of a service account chooses among the robots that trust it. noRobot is a user name that no robot can have.
	robotAnnotation = "pontoon/robot"
	noRobot         = "_kubelet"
)

// kubeletRequest and KubeletResponse are those of k8s.io/kubelet/pkg/apis/credentialprovider/v1 (KEP-4412).
type kubeletRequest struct {
	APIVersion  string            `json:"apiVersion"`
	Kind        string            `json:"kind"`
	Image       string            `json:"image"`
	Token       string            `json:"serviceAccountToken"`
	Annotations map[string]string `json:"serviceAccountAnnotations"`
}

type KubeletResponse struct {
	APIVersion    string                `json:"apiVersion"`
	Kind          string                `json:"kind"`
	CacheKeyType  string                `json:"cacheKeyType"`
	CacheDuration string                `json:"cacheDuration"`
	Auth          map[string]credential `json:"auth,omitempty"`
}

// RespondToKubelet reads a CredentialProviderRequest. The response has the pod's service account token as the password if the
// image is from host, and no credentials otherwise.
func RespondToKubelet(in io.Reader, host string) (KubeletResponse, error) {
	var r kubeletRequest
	if err := decode(in, "the kubelet's request", &r); err != nil {
		return KubeletResponse{}, err
	}
	if r.APIVersion != kubeletAPI || r.Kind != "CredentialProviderRequest" {
		return KubeletResponse{}, fmt.Errorf("got a %.80q of %.80q, expected a CredentialProviderRequest of %s", r.Kind, r.APIVersion, kubeletAPI)
	}
	return r.answer(host), nil
}

// answer is never to be cached: so no pod pulls with the token of another or with an expired one, whatever cacheType says.
// The kubelet keeps the tokens themselves.
func (r kubeletRequest) answer(host string) KubeletResponse {
	out := KubeletResponse{APIVersion: kubeletAPI, Kind: "CredentialProviderResponse", CacheKeyType: "Registry", CacheDuration: "0s"}
	if r.Token != "" && strings.HasPrefix(r.Image, host+"/") {
		robot := strings.TrimPrefix(strings.TrimSpace(r.Annotations[robotAnnotation]), "robot:")
		out.Auth = map[string]credential{host: {cmp.Or(robot, noRobot), r.Token}}
	}
	return out
}
