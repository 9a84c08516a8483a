package kube

import (
	"fmt"
	"os"
	"os/exec"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	rbac "k8s.io/api/rbac/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const agents = "--set=agent.enabled=true,configData.http.host=https://registry.example.com"

// ofKind is like all, for every namespace.
func ofKind[T meta.Object](r release) (found []T) {
	for _, object := range r {
		if o, ok := object.(T); ok {
			found = append(found, o)
		}
	}
	return found
}

func (r release) agentPod() core.PodTemplateSpec { return ofKind[*apps.DaemonSet](r)[0].Spec.Template }

func TestOneValueAddsAgentsWithFewPrivileges(t *testing.T) {
	t.Parallel()
	r, off := render(t, bucket, agents), render(t, bucket)
	space, set, pod := ofKind[*core.Namespace](r)[0], ofKind[*apps.DaemonSet](r)[0], r.agentPod().Spec
	own := pod.Containers[0].SecurityContext
	grants := map[string]string{}
	for i, binding := range ofKind[*rbac.ClusterRoleBinding](r) {
		role := ofKind[*rbac.ClusterRole](r)[i]
		must(t, unless(role.Name == binding.RoleRef.Name && len(role.Rules) == 1, "%v binds %v", binding, role))
		grants[binding.Subjects[0].Namespace+"/"+binding.Subjects[0].Name] = fmt.Sprint(role.Rules[0].Verbs, role.Rules[0].Resources)
	}
	config := named[*core.ConfigMap](t, r, "pontoon").Data["config.yml"]
	for claim, holds := range map[string]bool{
		"off by default":         len(ofKind[*apps.DaemonSet](off))+len(ofKind[*core.Namespace](off))+len(ofKind[*rbac.ClusterRole](off)) == 0,
		"a privileged namespace": space.Name == set.Namespace && space.Name != namespace && space.Labels["pod-security.kubernetes.io/enforce"] == "privileged",
		"unchanged nodes":        reflect.DeepEqual(r.set().Spec.Template.Spec, off.set().Spec.Template.Spec),
		"distinct selectors":     selects(set.Spec.Selector, set.Spec.Template.Labels) && !selects(r.set().Spec.Selector, set.Spec.Template.Labels),
		"the account may enroll": strings.Contains(config, "- system:serviceaccount:"+set.Namespace+":"+pod.ServiceAccountName+"\n"),
		"two permissions":        fmt.Sprint(grants) == "map[pontoon-agent/pontoon-agent:[get] [nodes] pontoon/pontoon:[create] [tokenreviews]]",
		"no capabilities":        own.Privileged == nil && !*own.AllowPrivilegeEscalation && slices.Contains(own.Capabilities.Drop, "ALL") && !pod.HostPID,
		"probes on loopback":     pod.Containers[0].LivenessProbe.HTTPGet.Host == "127.0.0.1" && slices.Contains(pod.Containers[0].Args, "--metrics-listen=127.0.0.1:5004"),
		"Docker's certificates": slices.ContainsFunc(pod.Containers[0].VolumeMounts, func(m core.VolumeMount) bool {
			return m.MountPath == "/etc/docker/certs.d" && m.ReadOnly
		}),
		"no Secret": len(ofKind[*core.Secret](r)) == 0,
	} {
		if !holds {
			t.Errorf("check failed: %s", claim)
		}
	}
}

func TestTheProgramAcceptsTheAgentsFlagsAndSettings(t *testing.T) {
	t.Parallel()
	variants := []string{bucket, everything, "--values=testdata/agent.yaml", "--set=configData.auth=none,rbac.create=false"}
	page, err := os.ReadFile("../../deploy/docs/admin/peer-to-peer-kubernetes.md")
	must(t, err)
	for _, block := range pageValues.FindAllStringSubmatch(string(page), -1) {
		file := t.TempDir() + "/values.yaml"
		write(t, file, block[1], 0o600)
		variants = append(variants, "--values="+file)
	}
	for _, values := range variants {
		r := render(t, bucket, agents, values, "--set=agent.registry=registry.example.com,agent.imagePullSecrets={pull}")
		file := t.TempDir() + "/config.yml"
		write(t, file, named[*core.ConfigMap](t, r, r.set().Name).Data["config.yml"], 0o600)
		for _, args := range [][]string{{"config", "check", "--syntax-only", file}, append(r.agentPod().Spec.Containers[0].Args, "--help")} {
			if out, err := exec.CommandContext(t.Context(), need(t, "pontoon"), args...).CombinedOutput(); err != nil {
				t.Errorf("%s: %v: %s", values, err, out)
			}
		}
	}
}

func TestAgentValuesAreRendered(t *testing.T) {
	t.Parallel()
	r := render(t, bucket, agents, "--values=testdata/agent.yaml")
	pod, monitor := r.agentPod(), ofKind[*monitoring.PodMonitor](r)[0]
	own, config := pod.Spec.Containers[0], named[*core.ConfigMap](t, r, "pontoon").Data["config.yml"]
	for claim, holds := range map[string]bool{
		"an existing namespace":  len(ofKind[*core.Namespace](r)) == 0 && monitor.Namespace == "kube-system",
		"other accounts enroll":  strings.Contains(config, "- robot:agent\n  - system:serviceaccount:kube-system:pontoon-agent\n"),
		"no default toleration":  len(pod.Spec.Tolerations) == 0,
		"own pull secrets":       slices.Equal(pod.Spec.ImagePullSecrets, []core.LocalObjectReference{{Name: "for-agents"}}),
		"the machine's own path": own.VolumeMounts[1].MountPath == "/etc/cri/conf.d/hosts" && pod.Spec.Volumes[1].HostPath.Path == "/etc/cri/conf.d/hosts",
		"no other parent folder": !strings.Contains(fmt.Sprint(own.VolumeMounts), "/etc/cri/conf.d "),
		"a CA restarts agents":   pod.Annotations["checksum/ca"] != "",
		"labels":                 slices.Contains(own.Args, "--label=rack=7: a"),
		"metrics are reachable": selects(&monitor.Spec.Selector, pod.Labels) && slices.Contains(own.Args, "--metrics-listen=[$(HOST_IP)]:6004") &&
			own.LivenessProbe.HTTPGet.Host == "" && own.LivenessProbe.HTTPGet.Port.IntVal == 6004,
	} {
		if !holds {
			t.Errorf("check failed: %s", claim)
		}
	}
}

// `helm upgrade --reuse-values` takes the defaults of the installed chart, which may have no agents.
func TestAgentsHaveTheSameDefaultsWithReusedValues(t *testing.T) {
	t.Parallel()
	older := t.TempDir()
	must(t, os.CopyFS(older, os.DirFS(chart)))
	values, err := os.ReadFile(chart + "/values.yaml")
	must(t, err)
	without := regexp.MustCompile(`(?m)^agent:\n(  .*\n)+`).ReplaceAllString(string(values), "")
	must(t, unless(!strings.Contains(without, "certsDir"), "the defaults were not removed"))
	write(t, older+"/values.yaml", without, 0o600)
	got, err := helm(t, "template", "pontoon", older, "--namespace", namespace, bucket, agents)
	must(t, err)
	want, err := template(t, bucket, agents)
	must(t, err)
	must(t, unless(got == want, "got\n%s\nwant\n%s", got, want))
}

func TestAgentsDeriveRegistryHostOrReportMissingValue(t *testing.T) {
	t.Parallel()
	const named = "configData.http.tls.names={a.test},"
	for values, want := range map[string]string{
		"configData.http.host=https://a.test:8443/":                                `--registry=a.test:8443"`,
		"credentialProvider.audience=a.test,configData.http.host=https://a.test":   `--registry=a.test"`,
		"ingress.enabled=true,ingress.hosts={a.test},configData.http.tls=none":     `--registry=a.test"`,
		"ingress.enabled=true,ingress.hosts={a.test,b.test},agent.registry=b.test": `--registry=b.test"`,
		named + "service.type=NodePort,service.nodePort=30500":                     `--registry=a.test:30500"`,
		named + "service.type=LoadBalancer,service.port=443":                       `--registry=a.test"`,

		named + "service.type=NodePort":                      "agent.registry is missing",
		"ingress.enabled=true,ingress.hosts={*.test}":        "agent.registry is missing",
		"ingress.enabled=true,ingress.hosts={a.test,b.test}": "name a.test and b.test",
		"agent.registry=https://a.test":                      "registry",

		"agent.registry=a,agent.namespace=pontoon":         "agent.createNamespace=false",
		"agent.registry=a,agent.peerPort=5002":             "must differ",
		"agent.registry=a,agent.ca=ca.crt":                 "--set-file",
		"agent.registry=a,configData.agents.enabled=false": "expected one of them",
		"agent.registry=a,configData.http.tls=none":        "agents connect with HTTPS",
		"agent.registry=a,imagePullSecrets={pull}":         "agent.imagePullSecrets",
	} {
		text, err := template(t, bucket, "--set=agent.enabled=true,"+values)
		if !strings.HasPrefix(want, "--registry") {
			text = fmt.Sprint(err)
		}
		if !strings.Contains(text, want) {
			t.Errorf("%s: got the error %v, want %s", values, err, want)
		}
	}
}
