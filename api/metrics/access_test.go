package metrics

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta/metatest"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestExpiryAlertCoversUsedCLISecrets(t *testing.T) {
	const subject = "user:oli@corp"
	ledger := metatest.NewSolo(t, func() int64 { return 1 })
	_, err := ledger.Propose(t.Context(), metatest.Command(t, `import_credentials {changes {account {source: "corp" id: "1"} credential {
		name {source: "h" kind: "cli-secret" name: "oli"} subject: %q login: "oli" fingerprint: %q hash {scheme: "a" sealed: "3"}}}}`,
		subject, strings.Repeat("3", 32)))
	if err != nil {
		t.Fatal(err)
	}
	v := ledger.State().View()
	defer v.Close()
	id, used := v.Access().CredentialSecret(v.Access().Credential(subject)).ID, timestamppb.Now()
	secrets := []*adminv1.Secret{
		{Subject: subject, Id: "personal", LastUsed: used}, {Subject: subject, Id: id}, {Subject: subject, Id: id, LastUsed: used},
	}
	if got := firstMachineSecret(v.Access(), secrets); got != secrets[2] {
		t.Errorf("got %v, want the used CLI secret", got)
	}
}
