package admin

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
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

func cacheObject(allow string) string {
	return "{'name':'hub/**','cache':{'remote':'up','allow':['" + allow + "']}}"
}

func (f trashFixture) applyCache(allow string) {
	f.t.Helper()
	remote := &metav1.PutRemote{Remote: &metav1.Remote{Name: "up", Url: "https://up.example"}}
	f.mustPropose(&metav1.Command{Kind: &metav1.Command_PutRemote{PutRemote: remote}})
	f.want("root", "ApplyObjects", objectsOf("", cacheObject(allow)))
}

func TestApplyShowsHowACacheChangesPulls(t *testing.T) {
	f := newTrashFixture(t)
	f.applyCache("**")
	body := []byte(`{"schemaVersion":2}`)
	d, err := meta.ParseDigest(digestOf(body))
	f.must(err)
	_, err = f.ledger.Propose(t.Context(), &metav1.Command{
		Envelope: &metav1.Envelope{Actor: meta.Fetcher()},
		Kind: &metav1.Command_PutManifest{PutManifest: &metav1.PutManifest{
			Repository: "hub/private", Digest: d.Bytes(), MediaType: meta.MediaTypeImage, Body: body, Size: int64(len(body)),
			Tags: []string{"v1"},
		}},
	})
	f.must(err)
	f.want("root", "ApplyObjects", objectsOf(dry+","+pruning, keepAllObject), "!newly")
	f.want("root", "ApplyObjects", objectsOf("", cacheObject("library/*")), "newly DENIED: 1 (hub/private:v1)")
	f.want("root", "ApplyObjects", objectsOf(dry+","+pruning, keepAllObject), "newly allowed: 1 (hub/private:v1)")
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

func TestApplyShowsTheTagsThatOnlyADeletedProtectionKept(t *testing.T) {
	f := newTrashFixture(t)
	f.push("v1")
	f.want("root", "ApplyObjects", objectsOf("", deleteAllObject, "{'name':'pay/all','immutableTags':{'tags':['*'],'delete':['nobody']}}"))
	f.want("root", "ApplyObjects", objectsOf(dry+","+pruning, deleteAllObject), "a run would delete", ":v1")
}

func TestApplyCountsThePullsThatItDidNotCompare(t *testing.T) {
	f := newTrashFixture(t)
	f.push("v1", "v2", "v3")
	client := objectClient{newObjectService(Config{Ledger: f.ledger, Users: fixtureUsers, Signatures: &Signatures{}}), f.accessFixture}
	client.verdicts.Rest = func(context.Context) func() error {
		return func() error { return context.DeadlineExceeded }
	}
	res, err := client.apply("root", objectsOf("", "{'name':'pay/g','vulnerabilityRule':{'repositories':['pay/**'],'severity':'SEVERITY_HIGH','refusePulls':true}}"))
	if err != nil || res.GetPulls().GetUnchecked() < 2 || !strings.Contains(strings.Join(res.GetWarnings(), "\n"), "not compared") {
		t.Errorf("got %v, %v", res, err)
	}
}

func TestPreviewsShowDeletionsThatOnlyAGracePeriodDelays(t *testing.T) {
	f := newTrashFixture(t)
	f.push("a", "v1")
	f.want("lead", "RemoveTag", "{'repository':'pay/app','tag':'a'}")
	f.want("lead", "Restore", tagA+"}")
	keepReleases := strings.Replace(keepAllObject, "'*'", "'v*','old'", 1) // all other tags, so that none is deleted now
	want := []string{"only a grace period keeps", "1 (pay/app:a)", "!deletes nothing"}
	f.want("lead", "ApplyObjects", objectsOf("", deleteAllObject, keepReleases), want...)
	f.want("root", "PlanRetention", "", want...)
	objects := []string{"{'name':'pay','retentionSchedule':{'schedule':'@daily'}}"}
	for i := range maxProblems { // each causes a minor warning
		objects = append(objects, strings.Replace(keepAllObject, "pay/", fmt.Sprintf("a%d/", i), 1))
	}
	f.want("root", "ApplyObjects", objectsOf(dry+",", objects...), "1 (pay/app:a)", "more warnings")
	f.want("root", "RenameRepository", "{'repository':'pay/app','newName':'pay/new','dryRun':true}", "1 (pay/new:a)")
}

func TestPreviewsShowAFreezeThatKeepsOnlyReplacedImages(t *testing.T) {
	f := newTrashFixture(t)
	f.push("v1")
	f.put(t, app, "next", nil, "", "v1")
	f.want("root", "SetFreeze", "{'repositories':'pay/app','reason':'r','ttl':'60s'}")
	f.want("root", "PlanRetention", "{'policy':{'rules':[{'name':'r','repositories':['pay/app'],'tags':['*'],'deleteReplaced':0}]}}",
		"frozen tags are kept", "!'remove':true")
}
