package admin

import (
	"fmt"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// reuseName deletes a repository with the signed index a and the tag latest, and then pushes latest and new to its name.
// It returns the index, and the log index before the deletion.
func (f trashFixture) reuseName() (index meta.Digest, before uint64) {
	index, _ = f.pushSigned("a", "amd64")
	f.push("latest")
	before = f.advanceDays(0)
	f.want("lead", "RemoveRepository", wholeApp+"}")
	f.put(f.t, app, "next build", nil, "", "latest", "new")
	return index, before
}

func TestAnAdminRestoresADeletedRepositoryAfterAPushToItsName(t *testing.T) {
	for name, request := range map[string]func(index meta.Digest, before uint64) string{
		"repository": func(meta.Digest, uint64) string { return wholeApp + "}" },
		"moment":     func(_ meta.Digest, before uint64) string { return fmt.Sprintf("%s,'toIndex':%d}", wholeApp, before) },
		"tag":        func(meta.Digest, uint64) string { return tagA + "}" },
		"digest":     func(index meta.Digest, _ uint64) string { return wholeApp + ",'digest':'" + index.String() + "'}" },
	} {
		t.Run(name, func(t *testing.T) {
			f := newTrashFixture(t)
			index, before := f.reuseName()
			f.want("lead", "ListTrash", "", "'tag':'a'", "'nameReused':true")
			f.want("lead", "ListTrash", "{'pageSize':10}", "pay/app", "'nameReused':true")
			f.want("lead", "ListHistory", tagA+"}", index.String())
			f.want("lead", "Restore", request(index, before), index.String())
			f.wantState("a latest new sig sig 7")
			f.want("lead", "ListTrash", "", "!'tag':'a'")
			f.advanceDays(15) // the restored content does not depend on the trash
			f.wantState("a latest new sig sig 7")
			f.want("lead", "ListQuotas", "", "!'held'")
		})
	}
}

func TestARestoreIntoAReusedNameMovesATagOnlyOnRequest(t *testing.T) {
	f := newTrashFixture(t)
	f.reuseName()
	f.want("lead", "Restore", wholeApp+"}", "tag latest: was pushed again")
	f.want("lead", "Restore", wholeApp+",'move':true}", "!refusal")
	f.wantState("a latest new sig sig 8")
	f.want("lead", "ListTrash", "{'pageSize':10}", "!nameReused")
}

func TestApplyDeniesARestoreFromADeletedRepositoryToNonAdmins(t *testing.T) {
	f := newTrashFixture(t)
	old := f.push("a")
	view := f.ledger.State().View()
	row, err := view.Repository(app)
	view.Close()
	f.must(err)
	f.want("lead", "RemoveRepository", wholeApp+"}")
	f.push("b")
	f.want("root", "ApplyPolicy", "{'revision':1,'sections':['rules'],'policy':{'rules':["+fixtureRules+
		",{'name':'heir','who':['user:clerk'],'role':'admin','repositories':['pay/**']}]}}")
	for _, who := range []string{"dev", "clerk", "lead"} {
		_, err := f.ledger.Propose(t.Context(), &metav1.Command{
			Envelope: &metav1.Envelope{Actor: meta.ActorOf(f.ids[who])},
			Kind: &metav1.Command_RestoreContent{RestoreContent: &metav1.RestoreContent{
				Repository: app, Life: row.GetCreated().GetIndex(), Manifests: [][]byte{old.Bytes()},
			}},
		})
		if (err == nil) != (who == "lead") {
			t.Errorf("restore by %s: got %v", who, err)
		}
	}
}

func TestErasingARestoredImageNamesItsCopyInTheOldTrash(t *testing.T) {
	f := newTrashFixture(t)
	index, _ := f.reuseName()
	f.want("lead", "Restore", tagA+"}")
	f.remove(index, ",'forEver':true", "pontoon trash empty pay/app@"+index.String())
	f.want("lead", "EmptyTrash", wholeApp+",'digest':'"+index.String()+"'}", "'values':'1'")
	f.want("lead", "ListTrash", "", "!"+index.String())
}

func TestARestoreIntoAReusedNameIsVerifiedLikeAPush(t *testing.T) {
	f := newTrashFixture(t)
	signed := f.push("a")
	signature := f.push(signatureOf(signed)).Bytes()
	f.push("unsigned")
	f.want("lead", "RemoveRepository", wholeApp+"}")
	f.push("new")
	signer := &metav1.Signer{Name: "ci", Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: "key"}}}
	f.mustPropose(&metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{Policy: &metav1.VerdictPolicy{
		Signers: []*metav1.Signer{signer}, Requirements: []*metav1.Requirement{{Name: "r", Repositories: []string{app}, Signers: []string{"ci"}}},
	}}}})
	id := meta.SignerID(signer)
	f.serve(func(c *Config) {
		c.Ledger = instantVerifier{c.Ledger, &metav1.Verdict{Seen: [][]byte{signature}, Signers: [][]byte{id}, Judgements: []*metav1.Judgement{
			{Manifest: signature, Signer: id, Result: metav1.SignatureResult_SIGNATURE_RESULT_VALID},
		}}}
	})
	f.want("lead", "Restore", wholeApp+"}", "it has no signature")
	f.wantState("a new sig 4")
}

func TestATagRestoredIntoAReusedNameKeepsItsPushTime(t *testing.T) {
	f := newTrashFixture(t)
	f.push("a")
	pushed := valueIn(f.want("lead", "ListTags", tagA+"}"), "pushed")
	f.want("lead", "RemoveRepository", wholeApp+"}")
	f.push("b")
	f.advanceDays(1)
	f.want("lead", "Restore", wholeApp+"}")
	f.want("lead", "ListTags", tagA+"}", "'pushed':'"+pushed+"'")
}

func TestOnlyARestoreByNameMergesRepositories(t *testing.T) {
	f := newTrashFixture(t)
	f.reuseName()
	f.want("lead", "Restore", "{'repositories':'pay/**'}", "specify the exact name")
	f.wantState("latest new 1")
	f.want("lead", "Restore", wholeApp+",'preview':true}", "'warning':'the name pay/app was reused")
}

func TestARestoreSkipsAPurgedRepository(t *testing.T) {
	f := newTrashFixture(t)
	f.reuseName()
	f.want("lead", "RemoveRepository", wholeApp+",'forEver':true}")
	f.want("lead", "Restore", wholeApp+"}", "!refusal")
	f.wantState("a latest sig sig 7")
}

func TestARollbackNamesTheTagsThatStayDeleted(t *testing.T) {
	f := newTrashFixture(t)
	f.push("a")
	then := f.advanceDays(0)
	f.push("b")
	last := f.advanceDays(0)
	f.want("lead", "RemoveRepository", wholeApp+"}")
	f.want("lead", "Restore", fmt.Sprintf("%s,'toIndex':%d}", wholeApp, then), "pay/app:b", fmt.Sprintf("--to %d", last))
	f.want("lead", "Restore", fmt.Sprintf("%s,'toIndex':%d}", wholeApp, last), "!warning")
	f.wantState("a b 2")
}
