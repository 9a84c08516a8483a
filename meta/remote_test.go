package meta

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func putRemoteVerb(c *metav1.Command, a args) {
	row := &metav1.Remote{Name: a.str("name"), Url: "https://a.test", Shared: a.flag("shared"), Sealed: make([]byte, a.num("bytes"))}
	c.Kind = &metav1.Command_PutRemote{PutRemote: &metav1.PutRemote{Remote: row, Revision: uint64(a.num("revision"))}}
}

func removeRemoteVerb(c *metav1.Command, a args) {
	c.Kind = &metav1.Command_RemoveRemote{RemoveRemote: &metav1.RemoveRemote{Name: a.str("name")}}
}

func resealRemoteVerb(c *metav1.Command, a args) {
	c.Kind = &metav1.Command_ResealRemote{ResealRemote: &metav1.ResealRemote{Name: a.str("name"), Revision: uint64(a.num("revision")), Sealed: []byte("anew")}}
}

// remoteLog returns a log with the commands for remotes.
func remoteLog(t testing.TB) []LogEntry {
	return storyLog(t, `
init version=8
term n=1
remote name=hub shared bytes=3
remote name=a/r
remote name=a/r revision=4 bytes=5
reseal-remote name=hub revision=3
remove-remote name=a/r
`)
}

func TestRemoteOwnershipAndLimits(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=8\nterm n=1\nrule name=lead who=user:lead role=admin repos=a/** end\nremote name=a/r bytes=1 as=user:lead")
	for _, c := range [][2]string{
		{"remote name=a/r", "already exists"},
		{"remote name=a/r revision=3", "concurrently"},
		{"remote name=a/gone revision=4", "concurrently"},
		{"remote name=hub as=user:lead", "denied"},
		{"remote name=b/r as=user:lead", "denied"},
		{"remove-remote name=b/r as=user:lead", "denied"},
		{"reseal-remote name=a/r revision=4 as=user:lead", "denied"},
		{"remote name=a/b/c", "invalid"},
		{"remote name=a/", "invalid"},
		{"remote name=a/s shared", "only a remote of the cluster"},
		{"remote name=a/s bytes=40000", "too_large"},
		{"remove-remote name=a/s", "not found"},
		{"reseal-remote name=a/r revision=3", "ok"},
	} {
		if got := s.runEntry([]string{c[0]}); !strings.Contains(got, c[1]) {
			t.Errorf("%s: got %s, expected %s", c[0], got, c[1])
		}
	}
	v := s.state.View()
	defer v.Close()
	if sealed, err := v.Sealed(); len(sealed) != 1 || len(sealed[0]) != 1 {
		t.Errorf("sealed: got %q, %v, expected the password as it was given", sealed, err)
	}
	for i := 1; i <= maxProjectRemotes; i++ {
		if got := s.runEntry([]string{fmt.Sprintf("remote name=a/r%d", i)}); strings.HasPrefix(got, "ok") != (i < maxProjectRemotes) {
			t.Fatalf("remote %d: %s", i+1, got)
		}
	}
	s.must("remote name=a/r revision=4\nremote name=ab/r")
}

func TestRemotePermissions(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=8\nterm n=1\nrule name=lead who=user:lead role=admin repos=a/** end\n" +
		"remote name=a/r\nremote name=b/r\nremote name=hub shared\nremote name=own")
	v := s.state.View()
	defer v.Close()
	c := &change{buf: writeBuffer{base: v.snap, writes: map[string]write{}}}
	c.src = &c.buf
	for subject, want := range map[string]string{"user:lead": "a/r@a hub@a", "": "a/r@a hub@a hub@ own@a own@"} {
		c.rights, _ = v.Access().Rights(policy.Identity{Subject: subject})
		var got []string
		for _, name := range []string{"a/r", "b/r", "hub", "own", "absent"} {
			for _, project := range []string{"a", ""} {
				if c.mayUseRemote(name, project) == nil {
					got = append(got, name+"@"+project)
				}
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q may use %v, expected %s", subject, got, want)
		}
	}
	c.system = v.system
	c.useRemote("hub", "mirror a/m")
	if _, err := (remotes{c}).remove(&metav1.RemoveRemote{Name: "hub"}); !strings.Contains(fmt.Sprint(err), "used by replication rule a/m") {
		t.Errorf("removing one in use: %v", err)
	}
	c.releaseRemote("hub", "mirror a/m")
	if _, err := (remotes{c}).remove(&metav1.RemoveRemote{Name: "hub"}); err != nil {
		t.Error(err)
	}
}
