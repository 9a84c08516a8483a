package login

import (
	"cmp"
	"fmt"
	"io"
	"strings"
)

const (
	kubeletAPI = "credentialprovider.kubelet.k8s.io/v1"
	// robotAnnotation on a service account selects one of the robot accounts that trust it. Without it, the user name is
	// noRobot, which is not a valid robot name.
	robotAnnotation = "pontoon/robot"
	noRobot         = "_kubelet"
)

// kubeletRequest is the CredentialProviderRequest of k8s.io/kubelet/pkg/apis/credentialprovider/v1 (KEP-4412).
type kubeletRequest struct {
	APIVersion  string            `json:"apiVersion"`
	Kind        string            `json:"kind"`
	Image       string            `json:"image"`
	Token       string            `json:"serviceAccountToken"`
	Annotations map[string]string `json:"serviceAccountAnnotations"`
}

// KubeletResponse is the CredentialProviderResponse of the same API.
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
		return KubeletResponse{}, fmt.Errorf("got a %.80q of %.80q, expected a CredentialProviderRequest of %s",
			r.Kind, r.APIVersion, kubeletAPI)
	}
	return r.response(host), nil
}

// response returns the credentials for the request. Caching is disabled, so that no pod pulls with another pod's token or
// an expired one, whatever cacheType is configured. The kubelet caches the tokens itself.
func (r kubeletRequest) response(host string) KubeletResponse {
	out := KubeletResponse{APIVersion: kubeletAPI, Kind: "CredentialProviderResponse", CacheKeyType: "Registry", CacheDuration: "0s"}
	if r.Token != "" && strings.HasPrefix(r.Image, host+"/") {
		robot := strings.TrimPrefix(strings.TrimSpace(r.Annotations[robotAnnotation]), "robot:")
		out.Auth = map[string]credential{host: {cmp.Or(robot, noRobot), r.Token}}
	}
	return out
}
