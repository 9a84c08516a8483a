package console

import (
	"strconv"
	"time"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// routeAdmin adds the pages of the administration area that have no counterpart in a project.
func (c *Console) routeAdmin() {
	c.get(adminPath, func(v *visit) error { return v.redirect(adminPath + "/" + adminTabs[0].Path) })
	c.adminTab("users", c.usersAndGroups)
	c.adminTab("users/show", c.userDetails)
	c.adminTab("users/state", c.userState)
	c.adminTab("users/delete", c.userDeletion)
	c.adminTab("users/hand-over", c.userHandOver)
	c.adminTab("users/group", c.groupForm)
	c.adminTab("users/group/remove", c.groupRemoval)
	c.adminTab("access", c.accessRules)
	c.adminTab("access/rule", c.accessRuleForm)
	c.adminTab("access/remove", c.accessRuleRemoval)
	c.adminTab("access/check", c.accessCheck)
	c.adminTab("caches", c.caches)
	c.adminTab("caches/edit", c.cacheForm)
	c.adminTab("caches/remove", c.cacheRemoval)
	c.adminTab("caches/release", c.imageRelease)
	c.adminTab("agents", c.agents)
	c.adminTab("quotas", c.quotas)
	c.adminTab("quotas/edit", c.quotaForm)
	c.adminTab("gc", c.collection)
	c.adminTab("gc/plan", c.collectionPlan)
	c.adminTab("backups", c.backups)
}

// named returns the entry of a list that has the name, or nil.
func named[T interface{ GetName() string }](list []T, name string) (entry T) {
	for _, e := range list {
		if e.GetName() == name {
			return e
		}
	}
	return entry
}

// sizeValue formats a limit for a form field without rounding it. It returns "" for 0.
func sizeValue(n int64) string {
	if n == 0 {
		return ""
	}
	if parsed, _ := units.ParseBytes(units.Bytes(n)); parsed == n {
		return units.Bytes(n)
	}
	return strconv.FormatInt(n, 10)
}

// durationValue is like sizeValue for a duration.
func durationValue(d time.Duration) string {
	if d == 0 {
		return ""
	}
	if parsed, _ := units.ParseDuration(units.Duration(int64(d))); parsed == int64(d) {
		return units.Duration(int64(d))
	}
	return d.String()
}

// formSize parses a submitted size, which is 0 if the field is empty. It rejects less than 1 MiB, because such a limit
// usually lacks its unit.
func (v *visit) formSize(name string) (int64, error) {
	n, ok := units.ParseBytes(v.form(name))
	tooSmall := n != 0 && n < 1<<20
	if v.form(name) != "" && (!ok || tooSmall) {
		return 0, badRequest("admin.bad.size", v.form(name))
	}
	return n, nil
}

// formDuration parses a submitted duration, which is 0 if the field is empty.
func (v *visit) formDuration(name string) (time.Duration, error) {
	n, ok := units.ParseDuration(v.form(name))
	if v.form(name) != "" && (!ok || n < 0) {
		return 0, badRequest("admin.bad.duration", v.form(name))
	}
	return time.Duration(n), nil
}
