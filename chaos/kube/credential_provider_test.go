package kube

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"testing"

	rbac "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	kubeletconfig "k8s.io/kubelet/config/v1"
	provider "k8s.io/kubelet/pkg/apis/credentialprovider/v1"
)

// ofKubelet is like decode for the kubelet's own kinds.
func ofKubelet[T runtime.Object](t *testing.T, text []byte) T {
	t.Helper()
	scheme := runtime.NewScheme()
	must(t, kubeletconfig.AddToScheme(scheme))
	must(t, provider.AddToScheme(scheme))
	object, _, err := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDeserializer().Decode(text, nil, nil)
	must(t, err)
	return object.(T)
}

func TestCredentialProviderMatchesKubeletTypes(t *testing.T) {
	text, err := os.ReadFile("../../deploy/access/kubelet-provider.yaml")
	must(t, err)
	p := ofKubelet[*kubeletconfig.CredentialProviderConfig](t, text).Providers[0]
	token := p.TokenAttributes
	if p.DefaultCacheDuration == nil || token.RequireServiceAccount == nil || token.CacheType != kubeletconfig.TokenServiceAccountTokenCacheType {
		t.Errorf("a kubelet would reject %+v with %+v", p, token)
	}

	text, err = os.ReadFile("../../deploy/access/kubelet-audience.yaml")
	must(t, err)
	r, err := decode(string(text))
	must(t, err)
	role, binding := r[0].(*rbac.ClusterRole), r[1].(*rbac.ClusterRoleBinding)
	rule := rbac.PolicyRule{APIGroups: []string{""}, Resources: []string{token.ServiceAccountTokenAudience}, Verbs: []string{"request-serviceaccounts-token-audience"}}
	if !reflect.DeepEqual(role.Rules, []rbac.PolicyRule{rule}) || binding.RoleRef.Name != role.Name ||
		!slices.Equal(binding.Subjects, []rbac.Subject{{APIGroup: rbac.GroupName, Kind: rbac.GroupKind, Name: "system:nodes"}}) {
		t.Errorf("unexpected role %v or binding %v for the nodes", role, binding)
	}

	request := provider.CredentialProviderRequest{Image: p.MatchImages[0] + "/app", ServiceAccountToken: "token",
		ServiceAccountAnnotations: map[string]string{token.OptionalServiceAccountAnnotationKeys[0]: "shop"}}
	request.APIVersion, request.Kind = p.APIVersion, "CredentialProviderRequest"
	text, err = json.Marshal(request)
	must(t, err)
	cmd := exec.CommandContext(t.Context(), need(t, p.Name), p.Args...)
	cmd.Stdin, cmd.Env = bytes.NewReader(text), []string{}
	text, err = cmd.Output()
	must(t, err)
	answer := ofKubelet[*provider.CredentialProviderResponse](t, text)
	if answer.CacheKeyType != provider.RegistryPluginCacheKeyType || answer.CacheDuration.Duration != 0 ||
		!reflect.DeepEqual(answer.Auth, map[string]provider.AuthConfig{p.MatchImages[0]: {Username: "shop", Password: "token"}}) {
		t.Errorf("got %s", text)
	}
}
