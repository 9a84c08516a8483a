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
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	policy "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

const everything = "--values=testdata/everything.yaml"

// pageValues matches the blocks of chart values in the documentation. They are fenced as yml, because yaml marks
// Pontoon's own settings on every page.
var pageValues = regexp.MustCompile("(?ms)^```yml\n(.*?)^```$")

func TestTheChartIsLintedDecodedAndItsSettingsAreAccepted(t *testing.T) {
	t.Parallel()
	variants := []string{
		bucket, everything,
		"--set=podLabels=null,podAnnotations=null,affinity=null,securityContext=null,containerSecurityContext=null,configData=null",
		azureWithGCSReplica, gcsWithAzureReplica,
		"--set=storage=filesystem,replica.s3.bucket=copy,replica.s3.region=eu-west-1",
		"--set=storage=filesystem,persistence.storageClass=nfs,configData.auth=none,configData.http.tls=none,fullnameOverride=" + strings.Repeat("a", 70),
		"--set=storage=filesystem,persistence.existingClaim=mine,rbac.create=false,serviceAccount.create=false,networkPolicy.enabled=false," +
			"replicaCount=0,offline.args={snapshot,restore,latest,--to,7}",
	}
	for _, name := range []string{"admin/kubernetes.md", "admin/kubernetes-operations.md", "admin/install-trivy.md", "reference/helm-chart.md"} {
		page, err := os.ReadFile("../../deploy/docs/" + name)
		must(t, err)
		blocks := pageValues.FindAllStringSubmatch(string(page), -1)
		must(t, unless(len(blocks) > 0, "%s has no values", name))
		for _, block := range blocks {
			file := t.TempDir() + "/values.yaml"
			write(t, file, block[1], 0o600)
			variants = append(variants, "--values="+file)
		}
	}
	for _, values := range variants {
		_, err := helm(t, "lint", "--strict", chart, bucket, values)
		must(t, err)
		r := render(t, bucket, values)
		for _, o := range r {
			clusterWide := strings.Contains(fmt.Sprintf("%T", o), "ClusterRole")
			must(t, unless((o.GetNamespace() == namespace) != clusterWide && len(o.GetName()) <= 63, "%s: %T %s/%s", values, o, o.GetNamespace(), o.GetName()))
		}
		set, budget := r.set().Spec, all[*policy.PodDisruptionBudget](r)[0].Spec
		must(t, unless(selects(set.Selector, set.Template.Labels) && selects(budget.Selector, set.Template.Labels), "%s: pods are not selected", values))
		must(t, unless((budget.MinAvailable == nil) != (budget.MaxUnavailable == nil), "%s: the budget is %v", values, budget))
		file := t.TempDir() + "/config.yml"
		write(t, file, named[*core.ConfigMap](t, r, r.set().Name).Data["config.yml"], 0o600)
		check := exec.Command(need(t, "pontoon"), "config", "check", "--syntax-only", file)
		check.Env = os.Environ()
		for variable, value := range r.credentials() {
			if strings.Contains(variable, "_AZURE_") { // only Azure has no default credentials
				check.Env = append(check.Env, variable+"="+value)
			}
		}
		if out, err := check.CombinedOutput(); err != nil {
			t.Errorf("%s: %v: %s", values, err, out)
		}
	}
}

func TestDecodingIsStrict(t *testing.T) {
	for spec, fine := range map[string]bool{"replicas: 3": true, "replica: 3": false, "Replicas: 3": false, "replicas: '3'": false, "replicas: 3, replicas: 3": false} {
		if _, err := decode("---\napiVersion: apps/v1\nkind: StatefulSet\nspec: {" + spec + "}"); (err == nil) != fine {
			t.Errorf("%s: %v", spec, err)
		}
	}
}

func TestDefaultsSpreadAndRestrictPods(t *testing.T) {
	t.Parallel()
	r := render(t, bucket)
	set := r.set().Spec
	pod, own := set.Template.Spec, set.Template.Spec.Containers[0].SecurityContext
	apart := pod.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0]
	for claim, holds := range map[string]bool{
		"three pods":             *set.Replicas == 3,
		"a headless service":     named[*core.Service](t, r, set.ServiceName).Spec.ClusterIP == core.ClusterIPNone,
		"one eviction at a time": all[*policy.PodDisruptionBudget](r)[0].Spec.MaxUnavailable.String() == "1",
		"one pod a machine":      apart.TopologyKey == core.LabelHostname && selects(apart.LabelSelector, set.Template.Labels),
		"not root":               *pod.SecurityContext.RunAsNonRoot && *pod.SecurityContext.RunAsUser == 65532,
		"seccomp":                pod.SecurityContext.SeccompProfile.Type == core.SeccompProfileTypeRuntimeDefault,
		"no privileges":          !*own.AllowPrivilegeEscalation && slices.Contains(own.Capabilities.Drop, "ALL"),
		"a read-only root":       *own.ReadOnlyRootFilesystem,
		"scaling rolls no pod":   reflect.DeepEqual(set.Template, render(t, bucket, "--set=replicaCount=5").set().Spec.Template),
		"a setting rolls them":   !reflect.DeepEqual(set.Template, render(t, bucket, "--set=configData.gc.delay=48h").set().Spec.Template),
	} {
		if !holds {
			t.Errorf("check failed: %s", claim)
		}
	}
}

func TestNodesGetTheirZoneUnlessARegionIsConfigured(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{
		bucket:                              "metadata.labels['" + core.LabelTopologyZone + "']",
		"--set=regionLabel=rack":            "metadata.labels['rack']",
		"--set=regionLabel=":                "",
		"--set=configData.cluster.region=a": "",
		"--set=extraEnvVars[0].name=REGISTRY_CLUSTER_REGION,extraEnvVars[0].value=a": "",
	} {
		got := ""
		for _, v := range render(t, bucket, values).set().Spec.Template.Spec.Containers[0].Env {
			if v.Name == "REGISTRY_CLUSTER_REGION" && v.ValueFrom != nil {
				got = v.ValueFrom.FieldRef.FieldPath
			}
		}
		must(t, unless(got == want, "%s: the region is taken from %q", values, got))
	}
}

func TestAlertsAreScopedToOneRelease(t *testing.T) {
	t.Parallel()
	r := render(t, everything, "--set-file=metrics.rules="+chart+"/../prometheus/alerts.yml,metrics.dashboard="+chart+"/../prometheus/dashboard.json")
	own := `{job="` + r.set().Spec.ServiceName + `", namespace="` + namespace + `"`
	groups := named[*monitoring.PrometheusRule](t, r, r.set().Name).Spec.Groups
	must(t, unless(len(groups) > 0, "there are no rules"))
	for _, group := range groups {
		for _, rule := range group.Rules {
			expr := rule.Expr.String()
			must(t, unless(strings.Count(expr, own) == max(1, strings.Count(expr, "{")), "%s is not limited to %s: %s",
				rule.Alert, own, expr))
		}
	}
	dashboard := named[*core.ConfigMap](t, r, r.set().Name+"-dashboard").Data["pontoon.json"]
	must(t, unless(strings.Contains(dashboard, `"panels"`), "the dashboard is %q", dashboard))
}

func TestMonitorAndIngressUseServicePorts(t *testing.T) {
	t.Parallel()
	r := render(t, everything)
	monitor := all[*monitoring.ServiceMonitor](r)[0].Spec
	ports := map[string]int32{}
	for _, port := range r.set().Spec.Template.Spec.Containers[0].Ports {
		ports[port.Name] = port.ContainerPort
	}
	var scraped []int32
	for _, s := range all[*core.Service](r) {
		for _, port := range s.Spec.Ports {
			if selects(&monitor.Selector, s.Labels) && port.Name == monitor.Endpoints[0].Port {
				scraped = append(scraped, ports[port.TargetPort.StrVal])
			}
		}
	}
	must(t, unless(slices.Equal(scraped, []int32{9090}), "the scraped ports are %v", scraped))
	backend := all[*networking.Ingress](r)[0].Spec.Rules[0].HTTP.Paths[0].Backend.Service
	must(t, unless(named[*core.Service](t, r, backend.Name).Spec.Ports[0].Port == backend.Port.Number, "the ingress routes to %v", backend))
	notes := all[*networking.Ingress](r)[0].Annotations
	must(t, unless(notes["nginx.ingress.kubernetes.io/proxy-body-size"] == "0", "nginx limits the body size with %v", notes))
}

func TestRenderingIsRepeatableAndAJobCreatesTheSecrets(t *testing.T) {
	t.Parallel()
	for values, flags := range map[string][]string{
		"rbac.create=true":            {"--cluster-secret=pontoon-cluster", "--users=pontoon-users"},
		"secrets.haSharedSecretRef=a": {"--users=pontoon-users"},
		"configData.auth=none":        {"--cluster-secret=pontoon-cluster"},
	} {
		r := render(t, bucket, "--set="+values)
		must(t, unless(reflect.DeepEqual(r, render(t, bucket, "--set="+values)), "%s: two renderings differ", values))
		must(t, unless(len(all[*core.Secret](r)) == 0, "%s: a Secret is rendered", values))
		job := all[*batch.Job](r)[0]
		must(t, unless(slices.Equal(job.Spec.Template.Spec.Containers[0].Args[3:], flags), "%s: got %v", values, job.Spec.Template.Spec))
		named[*core.ServiceAccount](t, r, job.Spec.Template.Spec.ServiceAccountName)
		other := all[*batch.Job](render(t, bucket, "--set=image.tag=next,"+values))[0]
		must(t, unless(other.Name != job.Name, "%s: a new image changes an immutable Job", values))
	}
}

func TestValuesAreRendered(t *testing.T) {
	t.Parallel()
	r := render(t, everything)
	set, pod := r.set().Spec, r.set().Spec.Template.Spec
	for _, o := range r {
		extra := o.GetName() == "pontoon-object" || o.GetName() == "pontoon-text"
		must(t, unless(extra || o.GetLabels()["team"] == "7" && o.GetAnnotations()["owner"] == "yes", "%T %s lacks the common metadata", o, o.GetName()))
	}
	named[*core.ConfigMap](t, r, "pontoon-object")
	named[*core.ConfigMap](t, r, "pontoon-text")
	stopped, only := render(t, everything, "--set=replicaCount=0,offline.args={status}"), render(t, everything, "--set=startOnly=0").set().Spec
	ownKeys := render(t, bucket, "--set=secrets.htpasswdRef=a,secrets.keys.htpasswd=auth,secrets.keys.haSharedSecret=unused,"+
		"secrets.s3.secretRef=b,secrets.s3.keys.s3SecretKey=KEY").set().Spec.Template.Spec.Volumes[0].Projected.Sources
	for claim, holds := range map[string]bool{
		"the registry is replaced":    strings.HasPrefix(pod.Containers[0].Image, "mirror.example.com:5000/ghcr/pontoon-registry/pontoon@"),
		"both pull secrets":           slices.Equal(pod.ImagePullSecrets, []core.LocalObjectReference{{Name: "global"}, {Name: "pull"}}),
		"sidecars":                    len(pod.Containers) == 3 && len(all[*core.Pod](stopped)[0].Spec.Containers) == 1,
		"no labels on claims":         len(set.VolumeClaimTemplates[0].Labels) == 0,
		"no Service selects the task": !selects(set.Selector, all[*core.Pod](stopped)[0].Labels),
		"scaling deletes claims":      set.PersistentVolumeClaimRetentionPolicy.WhenScaled == "Delete",
		"stopping keeps claims":       stopped.set().Spec.PersistentVolumeClaimRetentionPolicy.WhenScaled == "Retain",
		"startOnly keeps claims":      only.PersistentVolumeClaimRetentionPolicy.WhenScaled == "Retain",
		"startOnly runs one pod":      *only.Replicas == 1 && reflect.DeepEqual(only.Template, set.Template),
		"relabelings":                 len(all[*monitoring.ServiceMonitor](r)[0].Spec.Endpoints[0].RelabelConfigs) == 1,
		"a route":                     len(all[*unstructured.Unstructured](r)) == 1,
		"keys of own Secrets only": ownKeys[1].Secret.Items[0].Key == "haSharedSecret" && ownKeys[2].Secret.Items[0].Key == "auth" &&
			ownKeys[3].Secret.Items[0].Key == "s3AccessKey" && ownKeys[3].Secret.Items[1].Key == "KEY",
	} {
		if !holds {
			t.Errorf("check failed: %s", claim)
		}
	}
}

func TestOnlyTheGeneratedUserBecomesAnAdministrator(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]bool{
		"replicaCount=3": true,
		"configData.http.tls=none,configData.http.host=https://a.example.com": true,
		"configData.http.tls=none":          false,
		"configData.auth=none":              false,
		"configData.bootstrap.admins={ann}": false,
		"secrets.htpasswdRef=a":             false,

		"extraEnvVars[0].name=REGISTRY_AUTH,extraEnvVars[0].value=none": false,
		"extraEnvVars[0].name=HTTPS_PROXY,extraEnvVars[0].value=proxy":  true,
	} {
		env := render(t, bucket, "--set="+values).set().Spec.Template.Spec.Containers[0].Env
		if slices.Contains(env, core.EnvVar{Name: "REGISTRY_BOOTSTRAP_ADMINS", Value: "admin"}) != want {
			t.Errorf("%s: got %v", values, env)
		}
	}
}

func TestLocalUsersKeepTheGeneratedAdmin(t *testing.T) {
	t.Parallel()
	for _, values := range []string{"configData.auth=local", "configData.auth.local.requiretotp=all"} {
		r := render(t, bucket, "--set="+values)
		config := named[*core.ConfigMap](t, r, r.set().Name).Data["config.yml"]
		must(t, unless(strings.Contains(config, "/etc/pontoon/htpasswd"), "%s: got %s", values, config))
	}
}

func TestInvalidServiceNameIsRejected(t *testing.T) {
	t.Parallel()
	_, err := helm(t, "template", "1st", chart, bucket, "--kube-version=1.34.3")
	must(t, unless(strings.Contains(fmt.Sprint(err), "must start with a letter"), "got %v", err))
	_, err = helm(t, "template", "1st", chart, bucket, "--kube-version=1.34.3", "--set=fullnameOverride=first")
	must(t, err)
}

func TestInvalidValuesAreRejectedByName(t *testing.T) {
	t.Parallel()
	for arg, want := range map[string]string{
		"--is-upgrade":                          "an upgrade makes no new cluster secret",
		"--set=replicaCount=2":                  "replicaCount must be 3 or more",
		"--set=ingress.path=/v2":                "must be /",
		"--set=secrets.htpasswd=ann:password":   "bcrypt",
		"--set=configData.auth.none=false":      "for a login, remove it",
		"--set=replicas=5":                      "replicas",
		"--set=storage=swift":                   "storage",
		"--set=storage=azure":                   "azure.accountName is missing",
		"--set=storage=gcs":                     "gcs.bucket is missing",
		"--set=s3.bucket=":                      "s3.bucket is missing",
		"--set=secrets.s3.accessKey=a":          "go together",
		"--set=secrets.haSharedSecret=short":    "fewer than 16",
		"--set=offline.args={status}":           "needs replicaCount=0",
		"--set=configData.http.addr=:80":        "set service.port",
		"--set=configData.cluster.datadir=/tmp": "is the chart's",

		"--set=service.nodePort=30500": "needs service.type",
		"--set=startOnly=3":            "lower than replicaCount",
		"--set=httpRoute.enabled=true": "name the Gateway",

		"--set=credentialProvider.audience=a,configData.auth=none": "expected one of them",

		"--set=replica.s3.bucket=copy":      "replica.s3.region is missing",
		"--set=replica.s3.region=eu-west-1": "replica.s3.bucket is missing",
		"--set=secrets.replica.secretRef=a": "replica.s3.bucket is missing",
		"--set=replica.azure.accountName=a": "replica.azure.container is missing",
		"--set=standby.enabled=true":        "the cluster secret of the primary site",

		"--set=replica.s3.bucket=a,replica.s3.region=b,secrets.replica.accessKey=a": "secrets.replica.secretKey go together",
		"--set=replica.gcs.bucket=a,secrets.replica.accessKey=a":                    "expected serviceAccountKey",
		"--set=replica.gcs.bucket=a,replica.azure.container=b":                      "replica.azure and replica.gcs",

		"--set=standby.enabled=true,secrets.haSharedSecretRef=a":        "the users of the primary site",
		"--set=secrets.htpasswd=a:b,configData.auth=none":               "expected one of them",
		"--set=storage=filesystem,persistence.accessMode=ReadWriteOnce": "all pods share the volume",
	} {
		if _, err := template(t, bucket, arg); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", arg, err, want)
		}
	}
}

const manifestsHead = `# Pontoon without Helm. First create the Secret: see "Without Helm" in docs/admin/kubernetes.md.
# Generated from the chart by ` + "`make manifests`" + `. Edit a copy of this file.
`

//test:manifests
func TestPlainManifestsAreCurrentAndContainNoSecret(t *testing.T) {
	t.Parallel()
	const file = "../../deploy/kubernetes.yaml"
	text, err := template(t, bucket, "--set=secrets.haSharedSecretRef=pontoon,secrets.htpasswdRef=pontoon,secrets.s3.secretRef=pontoon")
	must(t, err)
	if *update {
		write(t, file, manifestsHead+text, 0o644)
	}
	have, err := os.ReadFile(file)
	must(t, err)
	must(t, unless(string(have) == manifestsHead+text, "%s is not what the chart renders: run `make manifests`", file))
	r, err := decode(string(have))
	must(t, err)
	must(t, unless(len(all[*core.Secret](r)) == 0, "%s has a Secret", file))
}
