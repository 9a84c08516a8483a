package admin

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	tagA     = "{'repository':'pay/app','repositories':'pay/app','tag':'a'"
	wholeApp = "{'name':'pay/app','repositories':'pay/app'"
)

func (f trashFixture) remove(d meta.Digest, more string, texts ...string) {
	f.t.Helper()
	f.want("lead", "RemoveManifest", "{'repository':'pay/app','digest':'"+d.String()+"'"+more+"}", texts...)
}

func TestHistoryIsPagedNewestFirst(t *testing.T) {
	f := newTrashFixture(t)
	var want []string
	for _, salt := range []string{"1", "2", "2", "3"} {
		want = slices.Compact(slices.Insert(want, 0, f.put(t, app, salt, nil, "", "a").String()))
	}
	token := ""
	for i, digest := range want {
		page := f.want("dev", "ListHistory", tagA+",'pageSize':1,'pageToken':'"+token+"'}", digest, "'by':'ada'")
		if token = valueIn(page, "nextPageToken"); (token == "") != (i == 2) || (valueIn(page, "ending") == "moved") != (i > 0) {
			t.Errorf("page %d: %s", i, page)
		}
	}
	f.want("dev", "ListHistory", tagA+",'pageToken':'zz'}", "invalid_argument")
	f.advanceDays(15)
	f.want("dev", "ListHistory", tagA+"}", want[2], "'released':'window'", "!heldUntil")
}

func TestRestoreDoesNotOverwriteANewerPush(t *testing.T) {
	f := newTrashFixture(t)
	first := f.push("a")
	back := fmt.Sprintf("%s,'toIndex':%d", tagA, f.advanceDays(0))
	f.put(t, app, "second", nil, "", "a")
	f.want("dev", "Restore", back+"}", "was pushed again")
	seen := valueIn(f.want("dev", "Restore", back+",'move':true,'preview':true}", "replaces", "!refusal"), "index")
	third := f.put(t, app, "third", nil, "", "a")
	f.want("dev", "Restore", back+",'move':true,'seen':"+seen+"}", "was pushed again")
	f.want("robot", "Restore", back+",'move':true}", "allows only the tags")
	f.want("dev", "ListTags", tagA+"}", third.String())
	f.want("dev", "Restore", back+",'move':true}", "!refusal")
	f.want("dev", "ListTags", tagA+"}", first.String())
	f.want("dev", "Restore", tagA+",'move':true}", "already rolled back", "--digest "+third.String())
	undo := tagA + ",'move':true,'digest':'" + third.String() + "'"
	f.want("root", "ApplyPolicy", "{'revision':1,'sections':['protect'],'policy':{'protections':[{'name':'fixed','repositories':['**'],'tags':['*'],'move':['nobody']}]}}")
	f.want("root", "Restore", undo+",'preview':true}", "protected by rule fixed")
	f.want("root", "Restore", undo+"}", "protected by rule fixed")
	f.remove(first, "", "heldUntil")
	f.want("dev", "Restore", tagA+"}", first.String(), "!refusal")
}

func TestUndoingAPushNeedsADigestIfTheTagHasItsImageAgain(t *testing.T) {
	f := newTrashFixture(t)
	good := f.put(t, app, "good", nil, "", "a")
	f.remove(f.put(t, app, "bad", nil, "", "a"), "")
	f.put(t, app, "bad", nil, "", "a")
	f.want("dev", "Restore", tagA+",'move':true}", "has the same image again", "--digest "+good.String(), "!unchanged")
	f.want("dev", "Restore", tagA+"}", "unchanged", "!refusal")
	f.want("dev", "Restore", tagA+",'move':true,'digest':'"+good.String()+"'}", "replaces", "!refusal")
}

func TestOnlyAReplicatedPushOfAnEarlierImageIsARollback(t *testing.T) {
	for name, c := range map[string]struct {
		provenance *metav1.Provenance
		want       string
	}{
		"pushed by a mirror":          {&metav1.Provenance{Time: 1, Relayed: true}, "already rolled back"},
		"pulled by a mirror":          {&metav1.Provenance{Source: "peer:app"}, "already rolled back"},
		"pushed after a clock change": {nil, "!refusal"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newTrashFixture(t)
			write := func(image string) {
				d := f.put(t, app, image, nil, "")
				body := fmt.Appendf(nil, `{"schemaVersion":2,"annotations":{"salt":%q}}`, image)
				_, err := f.ledger.Propose(t.Context(), &metav1.Command{
					Envelope: &metav1.Envelope{Actor: &metav1.Actor{Name: "ada"}, Provenance: c.provenance},
					Kind: &metav1.Command_PutManifest{PutManifest: &metav1.PutManifest{
						Repository: app, Digest: d.Bytes(), MediaType: meta.MediaTypeIndex, Body: body, Size: int64(len(body)), Tags: []string{"a"},
					}},
				})
				f.must(err)
			}
			write("good")
			write("bad")
			f.want("dev", "Restore", tagA+",'move':true,'preview':true}", "!refusal")
			f.clock.Add(-int64(time.Minute))
			write("good")
			f.want("dev", "Restore", tagA+",'move':true}", c.want)
		})
	}
}

func TestRestoreIncludesOnlySignaturesOfThatTime(t *testing.T) {
	f := newTrashFixture(t)
	index, _ := f.pushSigned("a", "amd64")
	then := f.advanceDays(0)
	f.remove(f.push(signatureOf(index)), "")
	f.remove(f.put(t, app, "sbom of "+index.String(), nil, index), "")
	f.remove(index, "")
	f.want("dev", "Restore", tagA+"}")
	f.wantState("a sig 4")
	f.want("dev", "Restore", fmt.Sprintf("%s,'toIndex':%d}", tagA, then), "'attachedTags':1")
	f.wantState("a sig sig 6")
	f.put(t, app, "another", nil, "", signatureOf(index))
	f.want("dev", "Restore", fmt.Sprintf("%s,'toIndex':%d}", wholeApp, then), "was pushed again")
}

func TestRestoreProjectToATime(t *testing.T) {
	f := newTrashFixture(t)
	then := time.Now()
	f.remove(f.push("a"), "")
	f.push("b")
	for _, name := range []string{"pay/api", "hidden/app"} {
		f.want("root", "RemoveRepository", "{'name':'"+name+"'}")
	}
	f.want("lead", "Restore", "{'repositories':'**','toTime':'"+then.Format(time.RFC3339Nano)+"'}", "!hidden", "!refusal")
	f.want("root", "ListRepositories", "", "pay/api", "!hidden")
	f.want("root", "ListTags", "{'repository':'pay/api'}", "v1", "old")
	f.wantState("b 1")
}

func TestRepositoryIsHiddenUntilFullyRestored(t *testing.T) {
	for n := range int64(4) {
		f := newTrashFixture(t)
		f.pushSigned("a", "amd64")
		f.remove(f.push("b", "deleted"), "")
		f.put(t, app, "by digest", nil, "")
		f.want("lead", "RemoveRepository", wholeApp+"}", "heldUntil")
		f.want("lead", "Restore", wholeApp+",'preview':true}", "!refusal")
		f.want("lead", "Restore", tagA+"}", "repo restore")
		f.callWithLeaderLoss(n+1, "Restore", wholeApp+"}")
		f.wantState("0")
		if n == 2 { // abandoned and started again
			f.want("lead", "RemoveRepository", wholeApp+"}")
		}
		f.want("lead", "Restore", wholeApp+"}", "!refusal")
		f.wantState("a b sig sig 8")
		f.want("dev", "ListTrash", "", "'tag':'deleted'", "!'tag':'a'")
	}
}

func TestReusedNameDoesNotRevealHistory(t *testing.T) {
	f := newTrashFixture(t)
	secret := f.push("a").String()
	back := fmt.Sprintf("%s,'toIndex':%d}", wholeApp, f.advanceDays(0))
	f.want("lead", "RemoveRepository", wholeApp+"}")
	wantHidden := func(who string) {
		t.Helper()
		f.want(who, "ListHistory", tagA+"}", "not_found")
		f.want(who, "ListTrash", "", "!"+secret)
		f.want(who, "ListTrash", "{'pageSize':10}", "!pay/app")
		f.want(who, "Restore", back, "not_found")
		f.want(who, "Restore", tagA+"}", "not_found")
	}
	f.want("root", "ApplyPolicy", "{'revision':1,'sections':['rules'],'policy':{'rules':["+fixtureRules+
		",{'name':'heir','who':['user:clerk'],'role':'admin','repositories':['pay/**']}]}}")
	wantHidden("dev")
	wantHidden("clerk")
	f.want("lead", "ListHistory", tagA+"}", secret)
	f.push("b")
	wantHidden("dev")
	wantHidden("clerk")
	f.want("lead", "RemoveRepository", wholeApp+",'forEver':true}")
	wantHidden("clerk")
	f.want("lead", "Restore", back)
	f.wantState("a 1")
}

func TestPermanentDeletionCannotBeRestored(t *testing.T) {
	f := newTrashFixture(t)
	index, _ := f.pushSigned("a", "amd64")
	f.put(t, app, "b", nil, "", "b", "dev-1")
	f.want("robot", "RemoveTag", "{'repository':'pay/app','tag':'dev-1','forEver':true}", "permission_denied")
	f.want("lead", "RemoveTag", "{'repository':'pay/app','tag':'dev-1','forEver':true}", "tag b names it")
	f.remove(index, ",'forEver':true", "notBefore", "!remains", "!heldUntil")
	f.wantState("b 1")
	f.want("lead", "Restore", tagA+"}", "deleted permanently")

	f.remove(f.push("a"), "")
	seen := valueIn(f.want("lead", "EmptyTrash", "{'project':'pay','preview':true}", "'values':'1'"), "index")
	f.remove(f.push("c"), "")
	f.want("lead", "EmptyTrash", "{'project':'pay','seen':"+seen+"}", "'values':'1'")
	f.want("lead", "ListTrash", "", "'tag':'c'", "!'tag':'a'")
	f.want("lead", "RemoveRepository", wholeApp+",'forEver':true}", "notBefore")
	f.want("lead", "Restore", wholeApp+"}", "deleted permanently")
	f.want("lead", "ListRepositories", "", "!pay/app")
}

func TestQuotasAndPinsNeedListPermission(t *testing.T) {
	f := newTrashFixture(t)
	f.want("root", "SetQuota", "{'project':'*','quota':{'tags':4}}")
	f.want("root", "SetQuota", "{'project':'pay/**','quota':{}}", "invalid_argument")
	f.push("a")
	f.want("dev", "ListQuotas", "{'pageSize':1}", "'inherited':true", "3 of 4 tags", "!hidden", "!nextPageToken")
	f.want("root", "ListQuotas", "{'pageSize':1,'pageToken':'*'}", "'nextPageToken':'hidden'")
	f.want("root", "GetStatus", "", "project pay is at 75 %")
	f.want("root", "SetPin", "{'repository':'hidden/app','reference':'old','ttl':'60s'}")
	f.want("root", "SetPin", tagA+",'reference':'a','ttl':'60s'}")
	f.want("dev", "ListPins", "", "pay/app", "!hidden")
	f.want("robot", "SetPin", tagA+",'reference':'a'}", "not_found")
	f.want("lead", "RemoveTag", tagA+"}", "permission_denied", "pinned by user:root")
	f.want("lead", "SetPin", tagA+",'reference':'a','endAll':true}")
	f.want("lead", "RemoveTag", tagA+"}")
}

func TestRepositoryRestoreIncludesTagsWithAShortTrashPeriod(t *testing.T) {
	f := newTrashFixture(t)
	f.setTrash(&metav1.Trash{Keep: int64(48 * time.Hour), Windows: []*metav1.Window{{Repositories: app, Tags: "l*"}}})
	f.push("latest")
	f.want("lead", "RemoveRepository", wholeApp+"}", "heldUntil")
	f.advanceDays(1)
	f.want("lead", "Restore", wholeApp+"}", "!refusal")
	f.wantState("latest 1")
}

func TestRestoringUnchangedStateSucceeds(t *testing.T) {
	f := newTrashFixture(t)
	f.push("a")
	back := fmt.Sprintf("%s,'toIndex':%d}", wholeApp, f.advanceDays(0))
	f.want("lead", "Restore", wholeApp+"}", "'note'")
	f.want("dev", "Restore", back, "'note'")
	f.want("lead", "Restore", wholeApp+",'toIndex':1}", "not_found")
	f.want("lead", "Restore", "{'repositories':'pay/ap'}", "not_found")
	f.want("lead", "Restore", "{'repositories':'hidden/**'}", "not_found")
}

func TestHistoryNeedsAFinalizedUpgrade(t *testing.T) {
	f := newAccessFixture(t)
	f.serve(func(c *Config) { c.Ledger = oldVersionLedger(t) })
	for _, method := range []string{"ListHistory", "EmptyTrash", "Restore"} {
		f.want("socket", method, tagA+"}", "failed_precondition", "finalize the upgrade")
	}
}

func TestUnpinningAMovedTagNamesThePinnedImage(t *testing.T) {
	f := newTrashFixture(t)
	pinned := f.push("a").String()
	f.want("lead", "SetPin", tagA+",'reference':'a','ttl':'60s'}")
	f.put(t, app, "second", nil, "", "a")
	f.want("lead", "SetPin", tagA+",'reference':'a'}", "not_found", "pontoon pin delete pay/app@"+pinned)
	f.want("lead", "SetPin", tagA+",'reference':'"+pinned+"'}")
	f.want("lead", "SetPin", tagA+",'reference':'a'}", "not_found", "!"+pinned)
}

func TestFreezeDoesNotBlockTrashOfOtherRepositories(t *testing.T) {
	f := newTrashFixture(t)
	f.push("a")
	for _, name := range []string{"pay/api", app} {
		f.want("lead", "RemoveRepository", "{'name':'"+name+"'}")
	}
	f.want("root", "SetFreeze", "{'repositories':'pay/api','reason':'audit','ttl':'60s'}")
	f.want("lead", "Restore", "{'repositories':'pay/**'}", "'refusal':'pay/api is frozen")
	f.wantState("a 1")

	f.remove(f.push("b"), "")
	f.want("lead", "EmptyTrash", "{'repositories':'pay/api','preview':true}", "failed_precondition", "frozen")
	f.want("lead", "EmptyTrash", "{'project':'pay','preview':true}", "'values':'2'")
	f.want("lead", "EmptyTrash", "{'project':'pay','preview':true}", "frozen repositories are left out: pay/api")
	f.want("lead", "EmptyTrash", "{'project':'pay'}", "failed_precondition", "pay/api is frozen")
	f.want("lead", "ListTrash", "", "pay/api", "!pay/app")
}

func (f trashFixture) expireHistory() {
	f.advanceDays(200)
	for range 5 {
		f.advanceDays(0)
	}
	var step *metav1.Tidy
	f.must(f.ledger.View(f.t.Context(), meta.Read{}, func(v *meta.View) (err error) {
		step, err = new(meta.ExpiryScan).Next(v)
		return err
	}))
	f.mustPropose(&metav1.Command{Kind: &metav1.Command_Tidy{Tidy: step}})
}

func TestRestoreSaysThatHistoryHasExpired(t *testing.T) {
	f := newTrashFixture(t)
	first := f.push("b", "a")
	back := fmt.Sprintf("%s,'toIndex':%d,'move':true}", wholeApp, f.advanceDays(0))
	f.put(t, app, "second", nil, "", "a")
	f.remove(first, "")
	f.expireHistory()
	f.want("lead", "Restore", back, "not_found", "has expired")
	f.put(t, app, "third", nil, "", "b")
	f.want("lead", "Restore", back, "replaces", "other tags may also differ")
}

func TestUndoDoesNotSkipAnExpiredValue(t *testing.T) {
	f := newTrashFixture(t)
	first := f.push("a")
	second := f.put(t, app, "second", nil, "", "a")
	f.put(t, app, "third", nil, "", "a")
	f.remove(second, "")
	f.expireHistory()
	f.want("lead", "Restore", tagA+",'move':true}", "refusal", "!"+first.String())
}
