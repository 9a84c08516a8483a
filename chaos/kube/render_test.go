package kube

import (
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	policy "k8s.io/api/policy/v1"
	rbac "k8s.io/api/rbac/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
)

const (
	chart     = "../../deploy/chart"
	namespace = "pontoon"
	bucket    = "--set=s3.bucket=my-layers,s3.region=us-east-1"
)

var separator = regexp.MustCompile(`(?m)^---\n`)

// helm runs Helm without the user's environment, so that it cannot reach a real cluster.
func helm(t *testing.T, args ...string) (string, error) {
	t.Helper()
	var said strings.Builder
	cmd := exec.CommandContext(t.Context(), need(t, "helm"), args...)
	cmd.Env, cmd.Stderr = []string{"HOME=" + t.TempDir()}, &said
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%w: %s%s", err, out, &said)
	}
	return string(out), nil
}

func template(t *testing.T, args ...string) (string, error) {
	t.Helper()
	return helm(t, append([]string{"template", "pontoon", chart, "--namespace", namespace}, args...)...)
}

// release holds the objects that Helm rendered.
type release []meta.Object

func render(t *testing.T, args ...string) release {
	t.Helper()
	text, err := template(t, args...)
	must(t, err)
	r, err := decode(text)
	must(t, err)
	return r
}

// decode decodes strictly. It rejects unknown kinds, and fields that are unknown, miscapitalized, of the wrong type or
// duplicated. An HTTPRoute is not checked, because its types would add a large dependency.
func decode(text string) (r release, err error) {
	scheme := runtime.NewScheme()
	groups := runtime.NewSchemeBuilder(core.AddToScheme, apps.AddToScheme, batch.AddToScheme, networking.AddToScheme, policy.AddToScheme, rbac.AddToScheme, monitoring.AddToScheme)
	if err := groups.AddToScheme(scheme); err != nil {
		return nil, err
	}
	scheme.AddKnownTypeWithName(schema.GroupVersionKind{Group: "gateway.networking.k8s.io", Version: "v1", Kind: "HTTPRoute"}, &unstructured.Unstructured{})
	decoder := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDeserializer()
	for _, document := range separator.Split(text, -1)[1:] {
		object, _, err := decoder.Decode([]byte(document), nil, nil)
		if err != nil {
			return nil, errors.Join(err, errors.New(document))
		}
		r = append(r, object.(meta.Object))
	}
	return r, nil
}

func all[T meta.Object](r release) (found []T) {
	for _, object := range r {
		if o, ok := object.(T); ok && o.GetNamespace() == namespace {
			found = append(found, o)
		}
	}
	return found
}

func named[T meta.Object](t *testing.T, r release, name string) (none T) {
	t.Helper()
	for _, o := range all[T](r) {
		if o.GetName() == name {
			return o
		}
	}
	t.Fatalf("there is no %T %s", none, name)
	return none
}

func (r release) set() *apps.StatefulSet { return all[*apps.StatefulSet](r)[0] }

func selects(s *meta.LabelSelector, of map[string]string) bool {
	selector, err := meta.LabelSelectorAsSelector(s)
	return err == nil && selector.Matches(labels.Set(of))
}
