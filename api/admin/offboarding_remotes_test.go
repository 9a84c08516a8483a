package admin

import "testing"

func TestRestoreRevokesTheRemoteLoginsThatAreNoLongerInUse(t *testing.T) {
	const listed = "'kind':'remote'"
	revoke := func(f *accessFixture, options string) {
		f.want("root", "Offboard", "{'subject':'user:lead','revoke':true"+options+"}")
	}
	remove := func(f *accessFixture) { f.mustCommand("root", `remove_remote {name: "pay/r"}`) }
	replace := func(f *accessFixture) { remove(f); f.mustCommand("root", putRemote+`user: "u" sealed: "y"}}`) }
	for name, c := range map[string]struct {
		change func(*accessFixture)
		want   string
	}{
		"deleted before":           {func(f *accessFixture) { remove(f); revoke(f, "") }, "!" + listed},
		"replaced before":          {func(f *accessFixture) { replace(f); revoke(f, ",'project':'pay'") }, "!" + listed},
		"handed over and replaced": {func(f *accessFixture) { revoke(f, ",'handOver':'root'"); replace(f) }, "!" + listed},
		"handed over":              {func(f *accessFixture) { revoke(f, ",'handOver':'root'") }, listed},
		"another project":          {func(f *accessFixture) { remove(f); revoke(f, ",'project':'hidden'") }, listed},
	} {
		t.Run(name, func(t *testing.T) {
			f := newAccessFixture(t)
			f.mustCommand("lead", putRemote+`user: "u" sealed: "x"}}`)
			before := f.export()
			c.change(f)
			f.restore(before, f.export())
			f.want("socket", "DescribeUser", "{'name':'lead'}", c.want)
		})
	}
}
