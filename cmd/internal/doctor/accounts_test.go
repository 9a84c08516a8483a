package doctor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
)

func TestAccessFromIdentityProvidersIsReported(t *testing.T) {
	ledger := metatest.NewSolo(t, metatest.Now)
	metatest.Do(t, ledger, `apply_policy {sections: ['rules', 'groups'] policy {groups {name: 'release' members: 'user:ann'}
		rules {name: 'r' who: 'group:release' role: 'admin' repositories: '**'}}}`)
	for _, name := range []string{"ann", "press"} {
		metatest.Do(t, ledger, `note_account {subject: 'user:%s' account {source: 'corp' id: %[1]q groups: 'release'}}`, name)
	}
	var issued uint64
	ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
		issued = meta.LoginGeneration(v.Access().Account("user:ann"))
		return nil
	})
	metatest.Do(t, ledger, `envelope {actor {subject: 'user:ann' source: 'corp' issued: %d}}
		create_webhook {webhook {name: 'w' repositories: '**'}}`, issued)
	// The webhook outlasts its creator's logins.
	metatest.Do(t, ledger, `revoke_secret {subject: 'user:ann'}`)
	err := ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
		for want, got := range map[string]findings{
			"(1, including user:press in group:release)": diagnoseGroups(v.Access()),
			"(1, including w of user:ann)":               diagnoseCreators(v, map[string]time.Time{"corp": time.Now().Add(time.Hour)}),
			"[]":                                         diagnoseCreators(v, map[string]time.Time{"corp": time.Now().Add(-time.Hour)}),
		} {
			if !strings.Contains(fmt.Sprint(got), want) {
				t.Errorf("got %v, want %q", got, want)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
