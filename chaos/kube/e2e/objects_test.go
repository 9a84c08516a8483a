package e2e

import (
	"strings"
	"testing"
)

const (
	objectsSection = "Configure projects and policies in the values"
	// listProjects prints the name and description of each project.
	listProjects = `kubectl exec pontoon-0 -- pontoon project list -o json | jq -r '[.projects[] | .name + ":" + (.description // "")] | join(" ")'`
)

func TestHelmAppliesTheObjectsInTheValues(t *testing.T) {
	k := newCluster(t)
	k.run(k.operation(objectsSection, 0))
	k.apply(k.block(operationsPage, objectsSection, "yml", 0))
	k.expect(listProjects, "shop:The web shop")
	k.run("kubectl exec pontoon-0 -- pontoon robot list | grep shop/ci")
	k.run("kubectl exec pontoon-0 -- pontoon project create by-hand")
	pods := k.run(podIDs)

	t.Log("an upgrade changes and adds objects")
	k.apply("objects: {projects: [{name: shop, description: Changed}, {name: web}]}")
	k.expect(listProjects, "by-hand: shop:Changed web:")

	t.Log("an invalid object fails the upgrade")
	k.set("objects: {projects: [{name: shop, description: Never}, {name: web, visibility: secret}]}")
	if out, err := k.try(nil, "exec 2>&1\n"+k.guide("Install", 0)); err == nil || !strings.Contains(out+err.Error(), "visibility") {
		t.Errorf("got %q, %v; want an error that names the key", out, err)
	}
	k.expect(listProjects, "by-hand: shop:Changed web:")

	t.Log("a rollback prunes only the release's objects")
	k.run("helm rollback pontoon 1 --wait --timeout 15m")
	k.expect(listProjects, "by-hand: shop:The web shop")
	k.expect(podIDs, pods)
}

func TestTheRenderedChartAppliesTheObjectsInTheValues(t *testing.T) {
	k := newCluster(t)
	for _, description := range []string{"first", "second"} {
		k.set("objects: {projects: [{name: shop, description: " + description + "}]}")
		k.run(k.guide("Argo CD and helm template", 0) + "kubectl wait job --all --for condition=Complete --timeout 15m")
		k.expect(listProjects, "shop:"+description)
	}
}
