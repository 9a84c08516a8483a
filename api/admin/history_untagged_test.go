package admin

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// imageOf returns the start of a request for an image of pay/app.
func imageOf(d meta.Digest) string {
	return "{'repository':'pay/app','repositories':'pay/app','digest':'" + d.String() + "'"
}

// collect deletes untagged manifests as gc.untagged does, each after its grace period.
func (f trashFixture) collect(manifests ...meta.Digest) {
	begin := &metav1.BeginCycle{Untagged: true, Trigger: metav1.CycleTrigger_CYCLE_TRIGGER_SCHEDULE}
	cycle := f.mustPropose(&metav1.Command{Kind: &metav1.Command_BeginCycle{BeginCycle: begin}})
	for _, d := range manifests {
		f.advanceDays(2)
		c := &metav1.DeleteUntagged{Cycle: cycle, Repository: app, Digests: [][]byte{d.Bytes()}}
		f.mustPropose(&metav1.Command{Kind: &metav1.Command_DeleteUntagged{DeleteUntagged: c}})
	}
}

func TestCollectedImagesCanBeRestored(t *testing.T) {
	f := newTrashFixture(t)
	replaced := f.push("a")
	f.put(t, app, "newer", nil, "", "a")
	platform := f.put(t, app, "amd64", nil, "")
	index := f.put(t, app, "index", []meta.Digest{platform}, "")
	signature := f.push(signatureOf(index))
	plain := f.put(t, app, "by digest", nil, "")
	before := f.advanceDays(11)
	f.collect(replaced, index, platform, signature, plain)
	f.wantState("a 1")
	f.want("dev", "Restore", imageOf(index)+"}", "!refusal")
	f.wantState("a sig 4")
	f.want("dev", "Restore", imageOf(replaced)+"}", "!refusal")
	f.want("dev", "Restore", fmt.Sprintf("%s,'toIndex':%d}", wholeApp, before), "!refusal")
	f.wantState("a sig 6")
}

func TestACollectedImageHasTheWindowOfItsFormerTags(t *testing.T) {
	f := newTrashFixture(t)
	f.setTrash(&metav1.Trash{Keep: 1e15, Windows: []*metav1.Window{{Repositories: app, Tags: "a"}}})
	replaced, plain := f.push("a"), f.put(t, app, "by digest", nil, "")
	f.put(t, app, "newer", nil, "", "a")
	f.collect(replaced, plain)
	f.want("dev", "ListTrash", "", plain.String(), "!"+replaced.String())
}

func TestTheAdviceOfEmptyingErasesTheImage(t *testing.T) {
	advice := regexp.MustCompile("`pontoon (manifest delete|trash empty) pay/app@(sha256:[0-9a-f]+)")
	for name, prepare := range map[string]func(f trashFixture, leak meta.Digest){
		"overwritten": func(trashFixture, meta.Digest) {},
		"tagged":      func(f trashFixture, _ meta.Digest) { f.put(f.t, app, "a", nil, "", "b") },
		"deleted":     func(f trashFixture, leak meta.Digest) { f.remove(leak, "") },
		"collected":   func(f trashFixture, leak meta.Digest) { f.collect(leak) },
		"in an index": func(f trashFixture, leak meta.Digest) { f.put(f.t, app, "i", []meta.Digest{leak}, "", "i") },
		"in a deleted index": func(f trashFixture, leak meta.Digest) {
			f.remove(f.put(f.t, app, "i", []meta.Digest{leak}, "", "i"), "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newTrashFixture(t)
			leak := f.push("a")
			f.put(t, app, "clean", nil, "", "a")
			prepare(f, leak)
			f.want("lead", "EmptyTrash", tagA+",'preview':true}", leak.String()+" stays in")
			for _, command := range advice.FindAllStringSubmatch(f.want("lead", "EmptyTrash", tagA+"}"), -1) {
				d, err := meta.ParseDigest(command[2])
				f.must(err)
				if strings.HasPrefix(command[1], "trash") {
					f.want("lead", "EmptyTrash", imageOf(d)+"}", "'values'")
				} else {
					f.remove(d, ",'forEver':true", "notBefore", "!remains")
				}
			}
			f.wantState("a 1")
			f.want("lead", "ListTrash", "", "!sha256")
		})
	}
}

func TestPreviewsNameTheImagesThatAreNotErased(t *testing.T) {
	f := newTrashFixture(t)
	index, platform := f.pushSigned("a", "amd64")
	f.want("lead", "RemoveTag", tagA+",'forEver':true,'preview':true}", "notBefore", "!remains")
	f.put(t, app, "a", []meta.Digest{platform}, "", "b")
	f.want("lead", "RemoveTag", tagA+",'forEver':true,'preview':true}", "tag b names it", "--permanent")
	f.remove(index, "")
	f.want("lead", "EmptyTrash", wholeApp+",'preview':true}", platform.String()+" stays in the repository", "!"+index.String())
	f.remove(platform, "")
	f.want("lead", "EmptyTrash", wholeApp+",'preview':true}", "notBefore", "!remains")
}

func TestTagLimitsApplyToUntaggedImages(t *testing.T) {
	for _, days := range []int64{0, 15} {
		f := newTrashFixture(t)
		prod, platform := f.pushSigned("prod", "amd64")
		dev, devPlatform := f.pushSigned("dev-1", "arm64")
		promoted := f.put(t, app, "promoted", nil, "", "dev-2", "prod")
		f.put(t, app, "newer", nil, "", "prod", "dev-1")
		plain := f.put(t, app, "by digest", nil, "")
		f.advanceDays(days)
		for _, d := range []meta.Digest{prod, promoted, plain, f.push(signatureOf(platform))} {
			f.want("robot", "RemoveManifest", imageOf(d)+"}", "permission_denied")
		}
		wrapper := f.put(t, app, "wrapper", []meta.Digest{prod}, "", "dev-3")
		f.want("robot", "RemoveManifest", imageOf(wrapper)+",'whole':true,'preview':true}", "permission_denied")
		f.want("robot", "RemoveManifest", imageOf(wrapper)+",'whole':true}", "permission_denied")
		for _, d := range []meta.Digest{dev, devPlatform} {
			f.want("robot", "RemoveManifest", imageOf(d)+"}", "heldUntil")
		}
	}
}

func TestEmptyingListsImagesInUseLast(t *testing.T) {
	f := newTrashFixture(t)
	leak := f.push("a")
	for i := range maxRemnants + 2 {
		f.put(t, app, fmt.Sprint(i), nil, "", "a", fmt.Sprint("build-", i), fmt.Sprint("v", i))
	}
	f.want("lead", "EmptyTrash", wholeApp+",'preview':true}", leak.String(), "51 of the values", "!build-")
	f.want("lead", "EmptyTrash", tagA+",'preview':true}", leak.String(), "deletes the tags build-50, v50")
}

func TestCollectedPlatformsFollowTheirIndex(t *testing.T) {
	for _, keep := range []time.Duration{0, 12 * time.Hour, 60 * time.Hour} {
		f := newTrashFixture(t)
		f.setTrash(&metav1.Trash{Keep: 1e15, Windows: []*metav1.Window{{Repositories: app, Tags: "a", Keep: int64(keep)}}})
		platform := f.put(t, app, "amd64", nil, "")
		index := f.put(t, app, "index", []meta.Digest{platform}, "", "a")
		f.push("a")
		f.collect(index, platform)
		f.wantState("a 1")
		f.advanceDays(1)
		f.want("lead", "ListTrash", "", "!sha256")
	}
}

func TestAnEmptiedImageDoesNotReturnToTheTrash(t *testing.T) {
	f := newTrashFixture(t)
	platform := f.put(t, app, "amd64", nil, "")
	leak := f.put(t, app, "index", []meta.Digest{platform}, "", "a")
	f.push("a")
	f.want("lead", "EmptyTrash", tagA+"}")
	f.remove(f.push("b"), ",'forEver':true")
	pushedAgain := f.put(t, app, "b", nil, "")
	f.collect(leak, platform, pushedAgain)
	f.want("lead", "ListTrash", "", "!"+leak.String(), "!"+platform.String(), pushedAgain.String())
}

// putAsRobot is like put, with the robot as the pusher.
func (f trashFixture) putAsRobot(salt, tag string, children ...[]byte) meta.Digest {
	body := fmt.Appendf(nil, `{"schemaVersion":2,"annotations":{"salt":%q}}`, salt)
	d, err := meta.ParseDigest(digestOf(body))
	f.must(err)
	f.mustPropose(&metav1.Command{
		Envelope: &metav1.Envelope{Actor: &metav1.Actor{Name: "robot:ci"}},
		Kind: &metav1.Command_PutManifest{PutManifest: &metav1.PutManifest{
			Repository: app, Digest: d.Bytes(), MediaType: "application/vnd.oci.image.index.v1+json", Body: body,
			Size: int64(len(body)), Children: children, Tags: []string{tag},
		}},
	})
	return d
}

func TestTaggingOrRestoringGivesNoRightToDelete(t *testing.T) {
	for name, prepare := range map[string]func(trashFixture, meta.Digest) meta.Digest{
		"tagged":  func(f trashFixture, _ meta.Digest) meta.Digest { return f.putAsRobot("deployed", "dev-1") },
		"wrapped": func(f trashFixture, d meta.Digest) meta.Digest { return f.putAsRobot("wrapper", "dev-1", d.Bytes()) },
		"attached": func(f trashFixture, _ meta.Digest) meta.Digest {
			return f.putAsRobot("deployed", signatureOf(f.push("dev-1")))
		},
		"restored": func(f trashFixture, d meta.Digest) meta.Digest {
			f.remove(d, "")
			f.want("robot", "Restore", imageOf(d)+"}", "!refusal")
			return d
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newTrashFixture(t)
			f.ids["robot"] = policy.Identity{Name: "robot:ci", Subject: "robot:ci", Method: "robot"}
			d := prepare(f, f.put(t, app, "deployed", nil, ""))
			f.want("robot", "RemoveManifest", imageOf(d)+",'whole':true}", "permission_denied")
			f.want("robot", "RemoveManifest", imageOf(f.putAsRobot("own", "dev-2"))+"}", "heldUntil")
		})
	}
}

func TestTagLimitsDoNotDependOnTheLengthOfTheHistory(t *testing.T) {
	f := newTrashFixture(t)
	f.ids["robot"] = policy.Identity{Name: "robot:ci", Subject: "robot:ci", Method: "robot"}
	own, released := f.putAsRobot("own", "dev-own"), f.putAsRobot("released", "dev-released")
	f.putAsRobot("released", "release")
	f.push("release")
	promoted := f.put(t, app, "promoted", nil, "", "dev-0", "prod")
	f.push("prod")
	f.want("lead", "EmptyTrash", wholeApp+"}")
	for i := range 502 {
		f.put(t, app, fmt.Sprint(i%2), nil, "", strings.Split(numbered(20, "dev-#"), ",")...)
	}
	for _, d := range []meta.Digest{promoted, released} {
		f.want("robot", "RemoveManifest", imageOf(d)+"}", "permission_denied", "has had other tags", "an admin, or a maintainer")
	}
	for _, d := range []meta.Digest{own, f.push("dev-1")} {
		f.want("robot", "RemoveManifest", imageOf(d)+"}", "heldUntil")
	}
}

func TestErasingNamesAPlatformThatAnotherIndexKeeps(t *testing.T) {
	f := newTrashFixture(t)
	platform := f.put(t, app, "amd64", nil, "")
	first := f.put(t, app, "build 1", []meta.Digest{platform}, "", "a")
	f.put(t, app, "build 2", []meta.Digest{platform}, "", "a")
	stays, advice := platform.String()+" stays in the repository", first.String()+" --permanent"
	f.want("lead", "RemoveTag", tagA+",'forEver':true,'preview':true}", stays, advice)
	f.want("lead", "RemoveTag", tagA+",'forEver':true}", stays, advice)
	third := f.put(t, app, "build 3", []meta.Digest{platform}, "", "b")
	f.remove(third, "")
	f.want("lead", "EmptyTrash", imageOf(third)+"}", stays, advice)
	f.remove(first, ",'forEver':true", "!remains")
	f.wantState("0")
}

func TestAnEmptiedRepositoryCanBeRestored(t *testing.T) {
	f := newTrashFixture(t)
	f.remove(f.push("a"), "")
	f.want("root", "RemoveRepository", "{'name':'pay/app'}")
	f.want("lead", "Restore", wholeApp+",'preview':true}", "without images")
	f.want("lead", "Restore", tagA+"}", "restore that first")
	f.want("lead", "Restore", wholeApp+"}", "without images")
	f.want("lead", "Restore", tagA+"}", "!refusal")
	f.wantState("a 1")
}

func TestErasingDoesNotPromiseThatASelfTagRemains(t *testing.T) {
	f := newTrashFixture(t)
	self := strings.Replace(f.push("a").String(), ":", "-", 1)
	f.put(t, app, "a", nil, "", self)
	f.want("lead", "RemoveTag", tagA+",'preview':true}", self)
	f.want("lead", "RemoveTag", tagA+",'forEver':true,'preview':true}", "!remainingTags")
}
