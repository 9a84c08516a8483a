package admin

import (
	"context"
	"strings"
	"testing"
)

const (
	deleteAllObject = "{'name':'pay/rest','retentionRule':{'rule':{'tags':['*'],'deleteAfter':0}}}"
	keepAllObject   = "{'name':'pay/releases','retentionRule':{'rule':{'tags':['*'],'keepAlways':true}}}"
)

func TestApplyShowsTheTagsThatRetentionWouldDelete(t *testing.T) {
	f := newTrashFixture(t)
	f.push("v1")
	const deletes = "retention in pay/**: a run would delete"
	misspelled := strings.Replace(keepAllObject, "pay/", "pey/", 1)
	f.want("root", "ApplyObjects", objectsOf(dry+",", deleteAllObject, misspelled), deletes, ":v1", "pey/** matches no repository")
	immutable := "{'name':'pay/all','immutableTags':{'tags':['*'],'delete':['nobody']}}"
	f.want("root", "ApplyObjects", objectsOf(dry+",", deleteAllObject, immutable), "!"+deletes)

	f.want("lead", "ApplyObjects", objectsOf("", deleteAllObject, keepAllObject), "!"+deletes, "keep rules override delete rules")
	f.want("lead", "ApplyObjects", objectsOf(dry+","+pruning, deleteAllObject), deletes, "!hidden")
	f.want("lead", "ApplyObjects", "{'deletions':[{'kind':'OBJECT_KIND_RETENTION_RULE','name':'pay/releases'}]}", deletes)
	f.want("lead", "ApplyObjects", objectsOf(dry+",", "{'name':'pay','retentionSchedule':{'schedule':'@daily'}}"), deletes)
	f.want("lead", "ApplyObjects", objectsOf("", deleteAllObject), "!warnings")
}

func TestApplyWarnsOfAQuotaForAnUnknownProject(t *testing.T) {
	f := newAccessFixture(t)
	const quota = "{'name':'pey','quota':{'tags':1}}"
	f.want("root", "ApplyObjects", objectsOf(dry+",", quota), "is it spelled right?")
	f.want("root", "ApplyObjects", objectsOf(dry+",", quota, projectObject("pey")), "!warnings")
}

func TestApplyReportsAnIncompletePreview(t *testing.T) {
	f := newTrashFixture(t)
	f.push("v1")
	client := f.objectClient(f.ledger)
	client.verdicts.Rest = func(context.Context) func() error {
		return func() error { return context.DeadlineExceeded }
	}
	res, err := client.apply("root", objectsOf("", deleteAllObject))
	if err != nil || !strings.Contains(strings.Join(res.GetWarnings(), "\n"), "more tags may be deleted") {
		t.Errorf("got %v, %v", res, err)
	}
}
