package console

import (
	"net/http"
	"testing"
)

// newOffboardingFixture makes ben a second admin of shop, who has a session and has created a webhook and a robot.
func newOffboardingFixture(t *testing.T) *actionFixture {
	d := newActionFixture(t)
	d.harness.command(`set_project_member {project: "shop" subject: "user:ben" role: "admin"}`)
	d.logIn("ben")
	d.submit(d.get("/ui/projects/shop/webhooks/new").form("save-webhook", "name", "deploy", "url", "https://ci.example"))
	d.submit(d.get("/ui/robots/new?project=shop").form("create-robot", "name", "ci")).has("New secret for shop/ci")
	return d
}

func TestOffboardingFromTheUsersPage(t *testing.T) {
	d := newOffboardingFixture(t)
	d.harness.command(`envelope {actor {subject: "user:ben" method: "browser-test"}}
		open_session {session {sha256: "0123456789abcdef0123456789abcdef" expires: 9000000000000000000}}`)
	user := d.logIn("root").get("/ui/admin/users/show?name=ben")
	user.has("shop/** admin user:ben", "shop/deploy shop/** Webhook user:ben Active", "Robot secret", "browser-test")
	confirm := d.click(user, "Disable")
	confirm.has("Webhook user:ben Stops", "Robot secret user:ben Keeps access")
	d.submit(confirm.form("set-state", "hand_over", "nobody")).wantStatus(http.StatusBadRequest)
	d.submit(confirm.form("set-state", "hand_over", "ann")).has("Disabled ben", "Robots with valid secrets")
	d.get(user.url).has("Webhook user:ann Active", "Console sessions None")
	d.get("/ui/projects/shop/members").has("user:ben Disabled admin")
}

func TestOffboardingAMemberRevokesOnlyWhatWasShown(t *testing.T) {
	d := newOffboardingFixture(t)
	confirm := d.get("/ui/projects/shop/members/remove?subject=user:ben")
	d.submit(d.get("/ui/robots/new?project=shop").form("create-robot", "name", "later"))
	changed := d.submit(confirm.form("remove", "revoke", "on"))
	changed.wantStatus(http.StatusConflict)
	d.submit(changed.form("remove")).has("Webhooks that stop")

	user := d.logIn("root").get("/ui/admin/users/show?name=ben")
	user.has("Webhook user:ben Stopped")
	user.lacks("Robot secret")
	d.submit(d.click(user, "Hand over").form("hand-over", "hand_over", "ann")).has("Webhook user:ann Active")
}

func TestNewRobotExpiresByDefault(t *testing.T) {
	robot := newOffboardingFixture(t).get("/ui/robots/secrets?name=shop/ci")
	robot.has("in 90 days")
}
