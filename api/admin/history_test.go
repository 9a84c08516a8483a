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
	a := newTrashFixture(t)
	var want []string
	for _, salt := range []string{"1", "2", "2", "3"} {
		want = slices.Compact(slices.Insert(want, 0, a.put(t, app, salt, nil, "", "a").String()))
	}
	token := ""
	for i, digest := range want {
		page := a.want("dev", "ListHistory", tagA+",'pageSize':1,'pageToken':'"+token+"'}", digest, "'by':'ada'")
		if token = valueIn(page, "nextPageToken"); (token == "") != (i == 2) || (valueIn(page, "ending") == "moved") != (i > 0) {
			t.Errorf("page %d: %s", i, page)
		}
	}
	a.want("dev", "ListHistory", tagA+",'pageToken':'zz'}", "invalid_argument")
	a.days(15)
	a.want("dev", "ListHistory", tagA+"}", want[2], "'released':'window'", "!heldUntil")
}

func TestARestoreTramplesNoNewerPush(t *testing.T) {
	a := newTrashFixture(t)
	first := a.push("a")
	back := fmt.Sprintf("%s,'toIndex':%d", tagA, a.days(0))
	a.put(t, app, "second", nil, "", "a")
	a.want("dev", "Restore", back+"}", "was pushed again")
	seen := valueIn(a.want("dev", "Restore", back+",'move':true,'preview':true}", "replaces", "!refusal"), "index")
	third := a.put(t, app, "third", nil, "", "a")
	a.want("dev", "Restore", back+",'move':true,'seen':"+seen+"}", "was pushed again")
	a.want("robot", "Restore", back+",'move':true}", "allows only the tags")
	a.want("dev", "ListTags", tagA+"}", third.String())
	a.want("dev", "Restore", back+",'move':true}", "!refusal")
	a.want("dev", "ListTags", tagA+"}", first.String())
	a.want("root", "ApplyPolicy", "{'revision':1,'sections':['protect'],'policy':{'protections':[{'name':'fixed','repositories':['**'],'tags':['*'],'move':['nobody']}]}}")
	a.want("root", "Restore", tagA+",'move':true,'preview':true}", "protected by rule fixed")
	a.want("root", "Restore", tagA+",'move':true}", "protected by rule fixed")
	a.remove(first, "", "heldUntil")
	a.want("dev", "Restore", tagA+"}", first.String(), "!refusal")
}

func TestASignatureComesBackOnlyIfItStoodAtTheMoment(t *testing.T) {
	a := newTrashFixture(t)
	index, _ := a.signed("a", "amd64")
	then := a.days(0)
	a.remove(a.push(signatureOf(index)), "")
	a.remove(a.put(t, app, "sbom of "+index.String(), nil, index), "")
	a.remove(index, "")
	a.want("dev", "Restore", tagA+"}")
	a.is("a sig 4")
	a.want("dev", "Restore", fmt.Sprintf("%s,'toIndex':%d}", tagA, then), "'attachedTags':1")
	a.is("a sig sig 6")
	a.put(t, app, "another", nil, "", signatureOf(index))
	a.want("dev", "Restore", fmt.Sprintf("%s,'toIndex':%d}", wholeApp, then), "was pushed again")
}

func TestAProjectGoesBackToATime(t *testing.T) {
	a := newTrashFixture(t)
	then := time.Now()
	a.remove(a.push("a"), "")
	a.push("b")
	for _, name := range []string{"pay/api", "hidden/app"} {
		a.want("root", "RemoveRepository", "{'name':'"+name+"'}")
	}
	a.want("lead", "Restore", "{'repositories':'**','toTime':'"+then.Format(time.RFC3339Nano)+"'}", "!hidden", "!refusal")
	a.want("root", "ListRepositories", "", "pay/api", "!hidden")
	a.want("root", "ListTags", "{'repository':'pay/api'}", "v1", "old")
	a.is("b 1")
}

func TestARepositoryIsHiddenUntilItIsWhole(t *testing.T) {
	for n := range int64(4) {
		a := newTrashFixture(t)
		a.signed("a", "amd64")
		a.remove(a.push("b", "deleted"), "")
		a.put(t, app, "by digest", nil, "")
		a.want("lead", "RemoveRepository", wholeApp+"}", "heldUntil")
		a.want("lead", "Restore", wholeApp+",'preview':true}", "!refusal")
		a.want("lead", "Restore", tagA+"}", "repo restore")
		a.callWithLeaderLoss(n+1, "Restore", wholeApp+"}")
		a.is("0")
		if n == 2 { // abandoned and started again
			a.want("lead", "RemoveRepository", wholeApp+"}")
		}
		a.want("lead", "Restore", wholeApp+"}", "!refusal")
		a.is("a b sig sig 8")
		a.want("dev", "ListTrash", "", "'tag':'deleted'", "!'tag':'a'")
	}
}

func TestWhoGetsANameLaterGetsNothingOfItsPast(t *testing.T) {
	a := newTrashFixture(t)
	secret := a.push("a").String()
	back := fmt.Sprintf("%s,'toIndex':%d}", wholeApp, a.days(0))
	a.want("lead", "RemoveRepository", wholeApp+"}")
	blind := func(who string) {
		t.Helper()
		a.want(who, "ListHistory", tagA+"}", "not_found")
		a.want(who, "ListTrash", "", "!"+secret)
		a.want(who, "ListTrash", "{'pageSize':10}", "!pay/app")
		a.want(who, "Restore", back, "not_found")
		a.want(who, "Restore", tagA+"}", "not_found")
	}
	a.want("root", "ApplyPolicy", "{'revision':1,'sections':['rules'],'policy':{'rules':["+fixtureRules+
		",{'name':'heir','who':['user:clerk'],'role':'admin','repositories':['pay/**']}]}}")
	blind("dev")
	blind("clerk")
	a.want("lead", "ListHistory", tagA+"}", secret)
	a.push("b")
	blind("dev")
	blind("clerk")
	a.want("lead", "RemoveRepository", wholeApp+",'forEver':true}")
	blind("clerk")
	a.want("lead", "Restore", back)
	a.is("a 1")
}

func TestWhatIsRemovedForEverStaysAway(t *testing.T) {
	a := newTrashFixture(t)
	index, _ := a.signed("a", "amd64")
	a.put(t, app, "b", nil, "", "b", "dev-1")
	a.want("robot", "RemoveTag", "{'repository':'pay/app','tag':'dev-1','forEver':true}", "permission_denied")
	a.want("lead", "RemoveTag", "{'repository':'pay/app','tag':'dev-1','forEver':true}", "tag b names it")
	a.remove(index, ",'forEver':true", "notBefore", "!remains", "!heldUntil")
	a.is("b 1")
	a.want("lead", "Restore", tagA+"}", "deleted permanently")

	a.remove(a.push("a"), "")
	seen := valueIn(a.want("lead", "EmptyTrash", "{'project':'pay','preview':true}", "'values':'1'"), "index")
	a.remove(a.push("c"), "")
	a.want("lead", "EmptyTrash", "{'project':'pay','seen':"+seen+"}", "'values':'1'")
	a.want("lead", "ListTrash", "", "'tag':'c'", "!'tag':'a'")
	a.want("lead", "RemoveRepository", wholeApp+",'forEver':true}", "notBefore")
	a.want("lead", "Restore", wholeApp+"}", "deleted permanently")
	a.want("lead", "ListRepositories", "", "!pay/app")
}

func TestQuotasAndPinsAreShownToWhoMayList(t *testing.T) {
	a := newTrashFixture(t)
	a.want("root", "SetQuota", "{'project':'*','quota':{'tags':4}}")
	a.want("root", "SetQuota", "{'project':'pay/**','quota':{}}", "invalid_argument")
	a.push("a")
	a.want("dev", "ListQuotas", "{'pageSize':1}", "'inherited':true", "3 of 4 tags", "!hidden", "!nextPageToken")
	a.want("root", "ListQuotas", "{'pageSize':1,'pageToken':'*'}", "'nextPageToken':'hidden'")
	a.want("root", "GetStatus", "", "project pay is at 75 %")
	a.want("root", "SetPin", "{'repository':'hidden/app','reference':'old','ttl':'60s'}")
	a.want("root", "SetPin", tagA+",'reference':'a','ttl':'60s'}")
	a.want("dev", "ListPins", "", "pay/app", "!hidden")
	a.want("robot", "SetPin", tagA+",'reference':'a'}", "not_found")
	a.want("lead", "RemoveTag", tagA+"}", "permission_denied", "pinned by user:root")
	a.want("lead", "SetPin", tagA+",'reference':'a','endAll':true}")
	a.want("lead", "RemoveTag", tagA+"}")
}

func TestARepositoryComesBackWithTheTagsThatHaveAShortWindow(t *testing.T) {
	a := newTrashFixture(t)
	a.window(&metav1.Trash{Keep: int64(48 * time.Hour), Windows: []*metav1.Window{{Repositories: app, Tags: "l*"}}})
	a.push("latest")
	a.want("lead", "RemoveRepository", wholeApp+"}", "heldUntil")
	a.days(1)
	a.want("lead", "Restore", wholeApp+"}", "!refusal")
	a.is("latest 1")
}

func TestRestoringWhatStandsIsNoFailure(t *testing.T) {
	a := newTrashFixture(t)
	a.push("a")
	back := fmt.Sprintf("%s,'toIndex':%d}", wholeApp, a.days(0))
	a.want("lead", "Restore", wholeApp+"}", "'note'")
	a.want("dev", "Restore", back, "'note'")
	a.want("lead", "Restore", wholeApp+",'toIndex':1}", "not_found")
	a.want("lead", "Restore", "{'repositories':'pay/ap'}", "not_found")
	a.want("lead", "Restore", "{'repositories':'hidden/**'}", "not_found")
}

func TestBeforeTheUpgradeIsFinalizedHistorySaysSo(t *testing.T) {
	o := newAccessFixture(t)
	o.serve(func(c *Config) { c.Ledger = formerCluster(t) })
	for _, method := range []string{"ListHistory", "EmptyTrash", "Restore"} {
		o.want("socket", method, tagA+"}", "failed_precondition", "finalize the upgrade")
	}
}

func TestEndingAPinByATagThatHasMovedNamesItsImage(t *testing.T) {
	a := newTrashFixture(t)
	pinned := a.push("a").String()
	a.want("lead", "SetPin", tagA+",'reference':'a','ttl':'60s'}")
	a.put(t, app, "second", nil, "", "a")
	a.want("lead", "SetPin", tagA+",'reference':'a'}", "not_found", "pontoon pin delete pay/app@"+pinned)
	a.want("lead", "SetPin", tagA+",'reference':'"+pinned+"'}")
	a.want("lead", "SetPin", tagA+",'reference':'a'}", "not_found", "!"+pinned)
}

func TestAFreezeKeepsNoOtherRepositoryFromBeingRestoredOrEmptied(t *testing.T) {
	a := newTrashFixture(t)
	a.push("a")
	for _, name := range []string{"pay/api", app} {
		a.want("lead", "RemoveRepository", "{'name':'"+name+"'}")
	}
	a.want("root", "SetFreeze", "{'repositories':'pay/api','reason':'audit','ttl':'60s'}")
	a.want("lead", "Restore", "{'repositories':'pay/**'}", "'refusal':'pay/api is frozen")
	a.is("a 1")

	a.remove(a.push("b"), "")
	a.want("lead", "EmptyTrash", "{'repositories':'pay/api','preview':true}", "failed_precondition", "frozen")
	a.want("lead", "EmptyTrash", "{'project':'pay','preview':true}", "'values':'2'")
	a.want("lead", "EmptyTrash", "{'project':'pay','preview':true}", "frozen repositories are left out: pay/api")
	a.want("lead", "EmptyTrash", "{'project':'pay'}", "failed_precondition", "pay/api is frozen")
	a.want("lead", "ListTrash", "", "pay/api", "!pay/app")
}
