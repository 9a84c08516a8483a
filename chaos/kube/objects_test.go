package kube

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
)

const someObjects = "--set=objects.projects[0].name=shop"

// objectsJob returns the Job that applies the objects, or nil.
func (r release) objectsJob() *batch.Job {
	for _, job := range all[*batch.Job](r) {
		if job.Spec.Template.Labels["app.kubernetes.io/component"] == "objects" {
			return job
		}
	}
	return nil
}

// Helm changes values that look like numbers or Booleans before a template sees them.
func TestNamesInObjectsMustBeText(t *testing.T) {
	t.Parallel()
	values := func(objects string) string {
		file := t.TempDir() + "/values.yaml"
		write(t, file, "objects: "+objects+"\n", 0o600)
		return "--values=" + file
	}
	for objects, want := range map[string]string{
		"{retention: {rules: [{name: a, tags: [v1, 1.10]}]}}":       "objects.retention.rules[0].tags[1]: Helm has read this value as 1.1 ",
		"{projects: [{name: no}]}":                                  "objects.projects[0].name: Helm has read this value as false ",
		"{robots: [{name: a, trust: {claims: {project_id: 010}}}]}": "objects.robots[0].trust.claims.project_id: Helm has read this value as 8 ",
	} {
		if _, err := template(t, bucket, values(objects)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, expected %q", objects, err, want)
		}
	}
	r := render(t, bucket, values(`{quotas: [{project: "1.10", tags: 1000000}]}`))
	if got := named[*core.ConfigMap](t, r, "pontoon-objects").Data["objects.yaml"]; got != "quotas:\n- project: \"1.10\"\n  tags: 1000000\n" {
		t.Errorf("got %q", got)
	}
}

func TestAJobAppliesTheObjects(t *testing.T) {
	t.Parallel()
	r, changed := render(t, bucket, someObjects), render(t, bucket, "--set=objects.projects[0].name=web")
	job := r.objectsJob()
	args := func(values string) []string {
		return render(t, bucket, someObjects, "--set="+values).objectsJob().Spec.Template.Spec.Containers[0].Args
	}
	const text = "# {{ kept }}\r\nprojects:\r\n  - name: \"shop\"\r\n---\r\nquotas: []\r\n"
	file := t.TempDir() + "/objects.yaml"
	write(t, file, text, 0o600)
	for claim, holds := range map[string]bool{
		"it is a hook":                   strings.Contains(job.Annotations["helm.sh/hook"], "post-install,post-upgrade"),
		"no Service selects its pod":     !selects(r.set().Spec.Selector, job.Spec.Template.Labels),
		"it has no Kubernetes token":     !*job.Spec.Template.Spec.AutomountServiceAccountToken,
		"changed objects get a new Job":  changed.objectsJob().Name != job.Name,
		"changed objects restart no pod": reflect.DeepEqual(changed.set().Spec, r.set().Spec),
		"it prunes with --reuse-values":  slices.Contains(args("objectsJob=null"), "--prune"),
		"pruning can be turned off":      !slices.Contains(args("objectsJob.prune=false"), "--prune"),
		"it takes over only on request":  slices.Contains(args("objectsJob.takeOver=true"), "--take-over") && !slices.Contains(args("replicaCount=3"), "--take-over"),
		"a file is passed unchanged":     named[*core.ConfigMap](t, render(t, bucket, "--set-file=objects="+file), "pontoon-objects").Data["objects.yaml"] == text,
		"no Job without objects":         render(t, bucket).objectsJob() == nil,
		"no Job on a standby":            render(t, everything, someObjects).objectsJob() == nil,
		"no Job without nodes":           render(t, bucket, someObjects, "--set=replicaCount=0").objectsJob() == nil,
		"no Job during a recovery":       render(t, bucket, someObjects, "--set=startOnly=1").objectsJob() == nil,
	} {
		if !holds {
			t.Errorf("check failed: %s", claim)
		}
	}
}
