package meta

import (
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestFailedBindsAreSwappedAtomicallyAndSwept(t *testing.T) {
	swap := func(entry, fields string) string {
		return fmt.Sprintf(`swap_failed_binds {entry: %q %s}`, strings.Repeat(entry, 32), fields)
	}
	const live, expired = `{binds {network: "a"} expires: 9000000000000000000}`, `{binds {network: "a"} expires: -1}`
	l := newTimeline(t)
	l.do(`raise_version {version: 9}`)
	l.expect(metav1.Kind_KIND_UNSUPPORTED, swap("c", "next "+live))
	l.do(`raise_version {version: 10}`, swap("c", "next "+live), swap("b", "next "+expired))
	l.expect(metav1.Kind_KIND_CONFLICT, swap("c", "next "+live), swap("c", "seen "+expired), swap("d", "seen "+live))
	l.expect(metav1.Kind_KIND_INVALID, swap("", "next "+live))
	l.expect(metav1.Kind_KIND_DENIED, `envelope {actor {subject: "user:ann"}} `+swap("c", "seen "+live))

	l.do(swap("a", "next "+live)) // sweeps b, and keeps c
	l.do(swap("a", "seen "+live), swap("c", "seen "+live))
	v := l.View()
	defer v.Close()
	if rows := rowsOf(v, rangeFailedBinds); len(rows) != 0 {
		t.Errorf("%d rows are left", len(rows))
	}
}

// bindsLog returns a log that creates, replaces, sweeps and deletes rows of failed binds.
func bindsLog(t testing.TB) []LogEntry {
	swap := func(entry string, seen, next *metav1.FailedBinds) *metav1.Command {
		return &metav1.Command{Kind: &metav1.Command_SwapFailedBinds{
			SwapFailedBinds: &metav1.SwapFailedBinds{Entry: []byte(strings.Repeat(entry, 32)), Seen: seen, Next: next},
		}}
	}
	live := &metav1.FailedBinds{Binds: []*metav1.FailedBind{{Network: "192.0.2.1", Hint: 7}}, Expires: 1 << 62}
	s := &storyRunner{t: t, state: newState(t), names: map[string]string{}}
	s.must("init version=10\nterm n=1")
	s.accepted(swap("b", nil, live), swap("c", nil, live))
	s.accepted(swap("b", live, &metav1.FailedBinds{Expires: -1}))
	s.accepted(swap("a", nil, live))
	s.accepted(swap("a", live, nil))
	return s.log
}
