package kube

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
)

func TestAPodThatIsScaledAwayLeavesAndComesBackOnItsVolume(t *testing.T) {
	if t.Parallel(); !isolated(t) {
		return
	}
	k := newKubernetes(t)
	c := k.install(onVolume + ",replicaCount=4,minReadySeconds=0,configData.http.drain.delay=0s,metrics.enabled=true")
	anonymous := *c
	anonymous.password = ""
	k.until("a pull without a login to be refused", func() error {
		err := anonymous.pull()
		must(t, unless(err != nil, "a pull needs no login"))
		return unless(strings.Contains(err.Error(), "401 Unauthorized"), "%v", err)
	})
	for _, port := range []string{"5001", "7946", "7947"} {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		if _, err := c.dial(ctx, "tcp", k.pods[0].addr+":"+port); err == nil {
			t.Errorf("a stranger reaches port %s", port)
		}
		cancel()
	}
	before := k.settled()
	k.upgrade("replicaCount=3")
	k.settled()
	k.upgrade("replicaCount=4")
	if now := k.settled(); !slices.Equal(now[:3], before[:3]) || now[3] == before[3] {
		t.Errorf("the members were %v and are %v", before, now)
	}
	k.until("a pull", c.pull)
}

//test:long
func TestAReleaseIsRolledScaledRepairedAndGetsANewSecret(t *testing.T) {
	if t.Parallel(); !isolated(t) {
		return
	}
	k := newKubernetes(t)
	c := k.install(k.onS3())
	founders, first := k.settled(), k.pods[0]

	c.during("roll", func() {
		k.upgrade("configData.gc.delay=48h")
		must(t, unless(slices.Equal(k.settled(), founders) && k.pods[0] != first, "the members changed, or the pods did not"))
	})

	untouched := k.undisturbed()
	for _, replicas := range []int{5, 3, 5} { // the second scale-up reuses the retained volumes
		c.during(fmt.Sprint("scale to ", replicas), func() {
			k.upgrade(fmt.Sprint("replicaCount=", replicas))
			must(t, unless(len(k.settled()) == replicas, "there are %d pods", len(k.pods)))
			must(t, untouched())
		})
	}
	c.during("scale to 3 and roll at once", func() {
		k.upgrade("replicaCount=3,image.tag=next")
		must(t, unless(slices.Equal(k.settled(), founders), "the members changed"))
	})

	k.lose(1)
	delete(k.claims, "state-pontoon-1")
	k.throughout(15*time.Second, k.undisturbed())
	c.during("replace a node with its disk", func() {
		clear(k.pending)
		must(t, unless(k.settled()[1] != founders[1], "an empty disk is the old node"))
	})

	untouched = k.undisturbed()
	old, next := secretOf(t, k.api.release(), "cluster", "haSharedSecret"), strings.TrimSpace(k.pontoon("cluster", "secret"))
	former := k.trusting(1, "")
	c.during("add a secret", func() {
		k.upgrade("secrets.haSharedSecret=" + old + "\n" + next)
		k.trusting(2, "")
	})
	c.trust(k.pontoon("cluster", "ca"))
	c.during("sign with it, and remove the old one", func() {
		k.upgrade("secrets.haSharedSecret=" + next + "\n" + old)
		k.trusting(2, former)
		k.upgrade("secrets.haSharedSecret=" + next)
		k.trusting(1, former)
	})
	c.trust(k.pontoon("cluster", "ca"))
	must(t, untouched())
	must(t, c.pull())
}

//test:long
func TestAReleaseWaitsForFailureToleranceButNotForEver(t *testing.T) {
	if t.Parallel(); !isolated(t) {
		return
	}
	k := newKubernetes(t)
	c := k.install(onVolume)
	founders := k.settled()

	k.lose(0)
	k.throughout(10*time.Second, k.undisturbed())
	c.during("roll while a peer is down", func() {
		held := k.pods[2]
		k.upgrade("rollout.waitSeconds=5") // applies to the new pods only
		k.throughout(20*time.Second, func() error {
			return unless(!held.deleted.IsZero() && !held.signalled, "the rollout has not begun, or has stopped a node of the last majority")
		})
		clear(k.pending)
		k.settled()
	})

	t.Log("one is gone for good: a rollout still ends")
	k.lose(0)
	held := k.pods[2]
	k.upgrade("image.tag=next")
	k.rolledOut()
	must(t, unless(strings.Contains(held.hook.output(), "timed out after 5s"), "the hook said %q", held.hook.output()))

	t.Log("all stop, and two start at once")
	k.upgrade("replicaCount=0")
	k.rolledOut()
	k.upgrade("replicaCount=3")
	k.rolledOut()
	must(t, c.push())
	clear(k.pending)
	must(t, unless(slices.Equal(k.settled(), founders), "the members changed"))
	must(t, c.pull())
}

//test:long
func TestAReleaseShrinksWhilePodsAreDown(t *testing.T) {
	if t.Parallel(); !isolated(t) {
		return
	}
	k := newKubernetes(t)
	c := k.install(onVolume + ",replicaCount=5,rollout.waitSeconds=25")

	t.Log("a pod that is down runs no hook: another one removes it, and it learns that when it is back")
	k.lose(4)
	k.upgrade("replicaCount=3")
	k.settled()
	clear(k.pending)
	k.upgrade("replicaCount=5")
	k.settled()

	t.Log("one that stays is down: two of five would be no majority, so the others leave in the end")
	k.lose(0)
	k.upgrade("replicaCount=3")
	k.rolledOut()
	must(t, unless(len(k.members().Members) == 3, "%+v", k.members()))
	must(t, c.push())
	must(t, c.pull())
}

//test:long
func TestAReleaseIsRecoveredFromOneVolumeAndRestoredFromNone(t *testing.T) {
	if t.Parallel(); !isolated(t) {
		return
	}
	k := newKubernetes(t)
	c := k.install(k.onS3())
	for _, args := range []string{"{cluster,recover,--yes}", "{snapshot,restore,latest}"} {
		k.pontoon("snapshot", "save")
		k.upgrade("replicaCount=0")
		k.rolledOut()
		delete(k.claims, "state-pontoon-0")
		delete(k.claims, "state-pontoon-2")
		if strings.Contains(args, "restore") {
			k.claims["state-pontoon-1"] = folder(t, 0, imageUser, 0o775)
		}
		k.upgrade("offline.ordinal=1,offline.args=" + args)
		once := all[*core.Pod](k.api.release())[0]
		p := k.newPod(once.Name, core.PodTemplateSpec{ObjectMeta: once.ObjectMeta, Spec: once.Spec})
		k.until(args, func() error { return unless(p.main.ended(), "it runs") })
		must(t, unless(p.main.succeeded(), "%s", p.main.output()))
		k.upgrade("replicaCount=3,offline.args=null")
		k.settled()
		must(t, c.pull())
		must(t, c.push())
	}
}

//test:long
func TestAStandbyReleaseServesTheReplicaIsRolledAndFailsOver(t *testing.T) {
	if t.Parallel(); !isolated(t) {
		return
	}
	const quick = ",minReadySeconds=0,configData.http.drain.delay=0s"
	k := newKubernetes(t)
	onReplica := strings.Replace(k.onS3(), "bucket=layers", "bucket=replica", 1)
	c := k.install(onVolume + quick + "," + strings.NewReplacer("secrets.s3.", "secrets.replica.", "s3.", "replica.s3.").Replace(onReplica))
	for range 2 { // The second wait covers the log entry which records that the layer has been copied.
		k.pontoon("storage", "status", "--wait", "3m")
	}

	t.Log("only the replica and the Secrets survive")
	k.upgrade("replicaCount=0")
	k.rolledOut()
	clear(k.claims)
	k.values = nil
	k.upgrade(onReplica + quick + ",standby.enabled=true")
	k.rolledOut()
	must(t, c.pull())
	must(t, unless(c.push() != nil, "the standby accepts a push"))

	first := k.pods[0]
	k.upgrade("configData.standby.maxage=2h")
	k.rolledOut()
	must(t, unless(k.pods[0] != first && first.hook.succeeded(), "the pod was not replaced, or its hook failed: %s", first.hook.output()))

	k.pontoon("standby", "failover", "--yes")
	k.until("a push", c.push)
	k.until("the nodes to join", func() error {
		_, err := k.pods[0].exec(entrypoint, "status", "--wait", "1s", "--tolerance", "1")
		return err
	})
	k.settled()
	must(t, c.pull())
}
