package terraform

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

const automationConfig = `
resource "pontoon_remote" "peer" {
  name = "team/peer"
  url  = "PEER"
}
resource "pontoon_mirror" "dr" {
  name   = "team/dr"
  source = "team/**"
  target = "${pontoon_remote.peer.name}:"
}
resource "pontoon_webhook" "deploy" {
  name = "team/deploy"
  url  = "PEER/hook"
}
`

func TestPlanShowsStoppedObjectsAndApplyRestartsThem(t *testing.T) {
	t.Parallel()
	peer := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(peer.Close)
	r := newRegistry(t, 1, "")
	r.run("project create team", "project member add team user:bob --role admin")
	platform := r.newWorkspace(t, "root", `resource "pontoon_member" "ann" {
  project = "team"
  subject = "user:ann"
  role    = "admin"
}`)
	platform.must("apply", "-auto-approve")
	w := r.newWorkspace(t, "ann", replace(t, automationConfig, "PEER", peer.URL))
	w.must("apply", "-auto-approve")
	oneLine := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	expectText(t, oneLine(platform.must("plan", "-destroy")), "replication rules that stop", "team/deploy (user:ann)")

	w.env = r.newWorkspace(t, "bob", "").env
	w.expectEmptyPlan()
	r.run("user disable ann")
	plan := w.apply(map[string]string{"pontoon_mirror.dr": "updated", "pontoon_webhook.deploy": "updated"})
	expectText(t, oneLine(plan), `stopped = "user:ann is disabled" -> null`, "team/dr has stopped")
	expectText(t, oneLine(r.run("user show bob")), "team/dr team/** user:bob active", "team/deploy team/** user:bob active")
}
