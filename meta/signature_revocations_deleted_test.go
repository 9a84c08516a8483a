package meta

import (
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/units"
)

func TestARevokedKeyAppliesToADeletedImage(t *testing.T) {
	either := strings.Replace(signedPulls, `signers: "ci"`, `signers: ["ci", "qa"]`, 1)
	for _, test := range []struct {
		policy, steps string
		want          bool
	}{
		{signedPulls, "revoke delete", true},
		{signedPulls, "revoke erase", true},
		{signedPulls, "delete revoke", true},
		{signedPulls, "delete revoke expire", true},
		{signedPulls, "delete expire revoke", true},
		{signedPulls, "erase revoke", true},
		{signedPulls, "delete-repository expire revoke", true},
		{signedPulls, "erase revoke-other", false},
		{signedPulls, "delete-repository revoke", true},
		{signedPulls, "delete", false},
		{signedPulls, "revoke-other delete expire", false},
		{signedPulls, "revoke erase lift", false},
		{strings.Replace(signedPulls, "true", "false", 1), "revoke erase", false},
		{either, "countersign revoke erase", false},
		{strings.Replace(either, "}", " all: true}", 1), "countersign revoke erase", true},
	} {
		c := newAdmissionFixture(t, twoSigners)
		d := c.release("one")
		c.must(c.move(d))
		c.policy(twoSigners + test.policy)
		steps := map[string]func(){
			"revoke":       func() { c.must(c.revoke("KEY", sumOf("ci"), "")) },
			"revoke-other": func() { c.must(c.revoke("KEY", sumOf("qa"), "")) },
			"lift":         func() { c.must(c.revoke("KEY", sumOf("ci"), "lift: true")) },
			"delete":       func() { c.remove(d) },
			"erase": func() {
				c.must(c.text(`delete_manifest {repository: %q digest: %s for_ever: true}`, app, quoted(d.Bytes())))
			},

			"delete-repository": func() { c.must(c.text(`delete_repository {repository: %q limit: 100}`, app)) },
			"countersign": func() {
				c.sign(d, "qa")
				c.examine(app, d)
			},
			"expire": func() {
				for range 10 {
					c.wall += units.Day
					c.must(c.text(`tidy {}`))
				}
				if v := c.view(); v.held(v.life(app), d) != nil {
					t.Fatal("the image is still in the trash")
				}
			},
		}
		for step := range strings.FieldsSeq(test.steps) {
			steps[step]()
		}
		if got, err := c.view().RevokedAndDeleted(app, d); got != test.want || err != nil {
			t.Errorf("%s with %s: got %t, %v", test.steps, test.policy, got, err)
		}
	}
}

func TestARevocationAppliesUnderADeletedAlias(t *testing.T) {
	for _, end := range []string{`delete_repository {repository: "a/new" limit: 100}`, `remove_alias {name: "a/app"}`} {
		c := newAdmissionFixture(t, twoSigners+signedPulls)
		d := c.release("one")
		c.must(c.text(`start_rename {from: %q repository: "a/new"}`, app))
		for i := 0; i < 10 && c.view().repository(app) != nil; i++ {
			c.must(c.do(RenameStep(app, "a/new")))
		}
		c.must(c.text("%s", end))
		c.must(c.revoke("KEY", sumOf("ci"), ""))
		if revoked, err := c.view().RevokedAndDeleted(app, d); !revoked || err != nil {
			t.Errorf("%s: got %t, %v", end, revoked, err)
		}
	}
}
