package admin

import (
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

func TestBulkMoveSkipsHtpasswdLeaversButNotUsersOfAnUnsetFile(t *testing.T) {
	f, d := newIdentityFixture(t)
	for name, line := range map[string]string{"ann": "line-unset", "ben": "line"} {
		d.ids[name] = name
		f.want("root", "SetProjectMember", member("web", "user:"+name, "admin"))
		f.mustCommand("", `note_password {subject: "user:`+name+`" id: "`+line+`" removed: true}`)
	}
	f.mustCommand("", `note_password {subject: "user:ben" id: "line-unset" removed: true}`) // by a node with an old file
	d.ids["cat"] = "cat"
	f.want("root", "SetProjectMember", member("web", "user:cat", "admin"))
	f.mustCommand("", `note_password {subject: "user:cat" id: "line" removed: false}`) // the removal is not recorded yet
	f.want("root", "ListUsers", "{}", "'ann'")
	f.want("root", "MoveUsers", "{'source':'ldap','users':[{'name':'ben'},{'name':'cat'}]}", "has left the htpasswd file", "!changed")
	f.want("root", "MoveUsers", "{'allFrom':'htpasswd','source':'ldap'}", "'ann','outcome':'changed'", "!'ben'")
}

func TestWebhookReservesTheNameOfAnHtpasswdLeaver(t *testing.T) {
	f, _ := newIdentityFixture(t)
	f.ids["ann"] = policy.Identity{Name: "user:ann", Subject: "user:ann", Method: f.ids["dev"].Method}
	f.want("root", "SetProjectMember", member("web", "user:ann", "admin"))
	f.createWebhook("ann", "web/w")
	f.mustCommand("", `set_project_member {project: "web" subject: "user:ann"}`)
	f.mustCommand("", `note_password {subject: "user:ann" id: "line" removed: true}`)
	rejected := false
	err := f.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
		rejected = v.Access().RejectsLine("user:ann", "n1", "namesake")
		return v.Err()
	})
	if err != nil || !rejected {
		t.Errorf("the line of a namesake is accepted (%v)", err)
	}
}

func TestOffboardingAndReviewsWarnOfATokenServer(t *testing.T) {
	f, _ := newIdentityFixture(t)
	f.serve(func(c *Config) { c.HasTokenServer = true })
	f.want("root", "Offboard", "{'dryRun':true,"+disableDev+"}", "auth.token")
	f.wantAccess("user:dev", "push", "web/app", "auth.token")
}
