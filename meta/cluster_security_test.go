package meta

import (
	"strconv"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestInheritanceOfDisabledLocalLoginsEndsSeparately(t *testing.T) {
	system := &metav1.System{Settings: &metav1.Settings{LocalDisabled: true, ForbidPublic: true, Inherited: true}}
	for term, leader := range []struct{ disabled, inherits bool }{{false, true}, {false, true}, {true, false}, {false, false}} {
		own := &metav1.NamedSetting{Name: "auth.local.disabled", Value: strconv.FormatBool(leader.disabled)}
		next := &metav1.Settings{LocalDisabled: leader.disabled, Security: []*metav1.NamedSetting{own}}
		inheritSafeguards(next, system)
		system.Settings = next
		if got := (Access{system: system}).InheritsLocalDisabled(false); got != leader.inherits || !next.GetForbidPublic() {
			t.Errorf("term %d: got %v with %v, want %v", term, got, next, leader.inherits)
		}
	}
}
