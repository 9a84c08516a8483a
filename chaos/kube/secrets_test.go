package kube

import (
	"slices"
	"testing"

	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	rbac "k8s.io/api/rbac/v1"
)

const argoHook = "argocd.argoproj.io/hook"

func TestTheSecretsJobRunsBeforeArgoCDPrunes(t *testing.T) {
	t.Parallel()
	r := render(t, bucket)
	job := all[*batch.Job](r)[0]
	pod := job.Spec.Template.Spec
	must(t, unless(len(pod.Containers[0].Env) == 1, "the Job names no ConfigMap"))
	configMap := named[*core.ConfigMap](t, r, pod.Containers[0].Env[0].Value)
	account := named[*core.ServiceAccount](t, r, pod.ServiceAccountName)
	role := named[*rbac.Role](t, r, account.Name)
	for _, o := range (release{job, configMap, account, role, named[*rbac.RoleBinding](t, r, account.Name)}) {
		must(t, unless(o.GetAnnotations()[argoHook] == "PreSync", "the %T is not a PreSync hook", o))
	}
	must(t, unless(job.Spec.ActiveDeadlineSeconds != nil, "a wrong image would block all later syncs"))
	must(t, unless(configMap.Data == nil, "applying the chart would overwrite the Job's record"))
	for _, rule := range role.Rules {
		must(t, unless(len(rule.ResourceNames) > 0 || slices.Equal(rule.Verbs, []string{"create"}), "%v applies to other objects", rule))
	}
}

func TestSecretsJobIsNotAHookWithPodServiceAccount(t *testing.T) {
	t.Parallel()
	job := all[*batch.Job](render(t, bucket, "--set=rbac.create=false"))[0]
	must(t, unless(job.Annotations[argoHook] == "", "the Job would run before its account exists"))
	must(t, unless(job.Spec.Template.Spec.Containers[0].Env == nil, "the Job would need more permissions"))
}
