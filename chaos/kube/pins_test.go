package kube

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"testing"

	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	rbac "k8s.io/api/rbac/v1"
)

func TestPinJobCanOnlyListPodsAndMountsCredentials(t *testing.T) {
	text, err := os.ReadFile("../../deploy/kubernetes-pins.yaml")
	must(t, err)
	r, err := decode(string(text))
	must(t, err)
	spec := named[*batch.CronJob](t, r, "pontoon-pins").Spec.JobTemplate.Spec.Template.Spec
	account := named[*core.ServiceAccount](t, r, spec.ServiceAccountName)
	role, binding, c := r[1].(*rbac.ClusterRole), r[2].(*rbac.ClusterRoleBinding), spec.Containers[0]
	if !reflect.DeepEqual(role.Rules, []rbac.PolicyRule{{APIGroups: []string{""}, Resources: []string{"pods"}, Verbs: []string{"list"}}}) ||
		binding.RoleRef.Name != role.Name || !slices.Equal(binding.Subjects, []rbac.Subject{{Kind: "ServiceAccount", Name: account.Name, Namespace: namespace}}) {
		t.Errorf("unexpected role %v or binding %v for the service account", role, binding)
	}
	mount, volume := c.VolumeMounts[0], spec.Volumes[0]
	if c.Env[0] != (core.EnvVar{Name: "DOCKER_CONFIG", Value: mount.MountPath}) || mount.Name != volume.Name ||
		volume.Secret.Items[0] != (core.KeyToPath{Key: core.DockerConfigJsonKey, Path: "config.json"}) {
		t.Errorf("the environment %v does not point to the credentials in %v", c.Env, volume)
	}

	// Run the program with the job's arguments and a pod list built from the Kubernetes types. A dry run contacts no
	// registry.
	list := core.PodList{Items: []core.Pod{{
		Spec:   core.PodSpec{InitContainers: []core.Container{{Name: "a", Image: "127.0.0.1/app:v1"}}},
		Status: core.PodStatus{InitContainerStatuses: []core.ContainerStatus{{Name: "a", ImageID: "127.0.0.1/app@sha256:1"}}},
	}}}
	list.Kind = "PodList"
	pods, err := json.Marshal(list)
	must(t, err)
	cmd := exec.CommandContext(t.Context(), need(t, "pontoon"), append(c.Args, "-", "--dry-run", "--registry=127.0.0.1")...)
	cmd.Stdin, cmd.Env = bytes.NewReader(pods), []string{"HOME=" + t.TempDir()}
	if out, err := cmd.CombinedOutput(); err != nil || !bytes.Contains(out, []byte("would pin app@sha256:1")) {
		t.Errorf("%v: %v: %s", c.Args, err, out)
	}
}
