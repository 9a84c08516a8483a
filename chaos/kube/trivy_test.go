package kube

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"
)

func TestTrivyIsAddedBesideOtherScannersAndContainers(t *testing.T) {
	t.Parallel()
	const enabled = "--set=trivy.enabled=true"
	r := render(t, bucket, enabled, "--set=trivy.secretRef=login,trivy.dbRepository=mirror.test/db:2,global.imageRegistry=mirror.test",
		"--set=configData.scan.scanners[0].name=own,initContainers[0].name=own,trivy.settings.env.HTTPS_PROXY=proxy.test")
	pod, config := r.set().Spec.Template.Spec, named[*core.ConfigMap](t, r, "pontoon").Data["config.yml"]
	node, installer := pod.Containers[0], pod.InitContainers[1]
	isPassword := func(e core.EnvVar) bool { return e.Name == "REGISTRY_SCAN_SCANNERS_1_ENV_TRIVY_PASSWORD" }
	offline := all[*core.Pod](render(t, bucket, enabled, "--set=replicaCount=0,offline.args={version}"))[0]
	for claim, holds := range map[string]bool{
		"a mirrored image":           strings.HasPrefix(installer.Image, "mirror.test/aquasecurity/trivy:"),
		"a restricted container":     reflect.DeepEqual(installer.SecurityContext, node.SecurityContext),
		"a shared volume":            reflect.DeepEqual(node.VolumeMounts[len(node.VolumeMounts)-1:], installer.VolumeMounts),
		"the copy is the scanner":    strings.Contains(config, "trivy: "+installer.Command[2]),
		"the other scanner is first": strings.Contains(config, "scanners:\n  - name: own"),
		"a mirrored database":        strings.Contains(config, "TRIVY_DB_REPOSITORY: mirror.test/db:2"),
		"limited memory":             strings.Contains(config, "memory: 512MiB") && strings.Contains(config, "concurrency: 1"),
		"other variables":            strings.Contains(config, "HTTPS_PROXY: proxy.test"),
		"the mirror's login":         slices.ContainsFunc(node.Env, isPassword),
		"unchanged volume claims":    reflect.DeepEqual(r.set().Spec.VolumeClaimTemplates, render(t, bucket).set().Spec.VolumeClaimTemplates),
		"a recovery needs no Trivy":  len(offline.Spec.InitContainers) == 0,
	} {
		if !holds {
			t.Errorf("check failed: %s", claim)
		}
	}
}
