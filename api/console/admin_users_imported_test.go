package console

import (
	"crypto/sha256"
	"net/http"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// importCredential imports a credential of the user name, and returns the ID that it has if it is a secret.
func (d *actionFixture) importCredential(kind, name, login string) string {
	sum := sha256.Sum256([]byte(name))
	batch := &metav1.ImportCredentials{Changes: []*metav1.CredentialChange{{
		Account: &metav1.Account{Source: "corp", Id: name},
		Credential: &metav1.Credential{
			Name: &metav1.CredentialName{Source: "harbor", Kind: kind, Name: name}, Subject: policy.KindUser + name, Login: login,
			Fingerprint: sum[:], Hash: &metav1.Password{Scheme: "pbkdf2-sha256$4096", Sealed: sum[:]},
		},
	}}}
	_, err := d.ledger.Propose(d.t.Context(), &metav1.Command{Kind: &metav1.Command_ImportCredentials{ImportCredentials: batch}})
	d.must(err)
	return meta.SecretID(sum)
}

func seedImported(d *actionFixture, project, text string) {
	d.importCredential(meta.CredentialCLISecret, project+"-oli", project+text)
}

func TestAdminRetiresImportedSecrets(t *testing.T) {
	const list = "/ui/admin/users/imported"
	d := newActionFixture(t)
	d.grant("user:ben", "auditor", policy.Everything)
	d.logIn("root").get("/ui/admin/users").lacks("Imported credentials")
	d.importCredential(meta.CredentialPassword, "mia", "")
	d.importCredential(meta.CredentialCLISecret, "idle@corp", "idle")
	id := d.importCredential(meta.CredentialCLISecret, "busy@corp", "busy")
	p := d.click(d.get("/ui/admin/users"), "Imported credentials")
	p.has("Reset password mia", "Retire busy")
	outdated := d.click(p, "Retire unused secrets").form("confirm-retire")

	use := &metav1.NoteUses{Secrets: []*metav1.SecretName{{Subject: "user:busy@corp", Id: id}}}
	_, err := d.ledger.Propose(t.Context(), &metav1.Command{Kind: &metav1.Command_NoteUses{NoteUses: use}})
	d.must(err)
	current := d.submit(outdated).wantStatus(http.StatusConflict).form("confirm-retire")
	d.logIn("ben").get(list).lacks("Retire busy", "Retire unused", "Reset password")
	d.submit(current).wantStatus(http.StatusForbidden)
	d.logIn("root")
	d.submit(current).has("Secrets retired: 1", "user:idle@corp Retired", "user:busy@corp Used since import", "user:mia Not used")
	d.submit(current).has("no secret to retire")

	p = d.get(list + "?state=used")
	p.lacks("idle")
	d.submit(d.click(p, "Retire busy").form("confirm-retire")).has("user:busy@corp Retired")
}
