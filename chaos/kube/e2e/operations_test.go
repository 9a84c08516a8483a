package e2e

import (
	"strings"
	"testing"
)

func TestUpgradeFromThePreviousRelease(t *testing.T) {
	k := newCluster(t)
	k.run(strings.Replace(k.guide("Install", 0), "deploy/chart", k.usePreviousRelease(), 1))
	before, members := k.run(secrets), k.run(memberIDs)
	image := k.useImage("pontoon")
	k.withoutFailures("upgrade", func() { k.apply() })
	k.expect("kubectl get pod"+nodePods+" -o json | jq -r '.items[].spec.containers[0].image' | uniq", image)
	k.expect(secrets, before)
	k.expect(memberIDs, members)
	k.verify()
}

func TestScaleToFiveAndBack(t *testing.T) {
	k := newCluster(t)
	k.apply("podAntiAffinity: soft")
	pods, members := k.run(podIDs), k.run(memberIDs)
	k.withoutFailures("scale to 5", func() {
		k.apply("replicaCount: 5")
		k.awaitVoters(5)
	})
	k.withoutFailures("scale to 3", func() {
		k.run(`kubectl logs -f pontoon-4 > pontoon-4.log &
			until [ -s pontoon-4.log ]; do sleep 1; done
			kubectl scale statefulset pontoon --replicas 3; wait`)
		k.awaitVoters(3)
	})
	k.run(`grep '"msg":"preStop hook","step":"the node leaves' pontoon-4.log`)
	k.expect(podIDs, pods)
	k.expect(memberIDs, members)
	k.withoutFailures("rejoin on a retained volume", func() {
		k.apply("replicaCount: 4")
		k.await("kubectl exec pontoon-0 -- pontoon cluster members | grep pontoon-3")
	})
	k.verify()
}

func TestDrainReplaceAVolumeAndChangeTheSize(t *testing.T) {
	k := newCluster(t)
	k.apply("state: {size: 1Gi}")
	machineOf := func(pod string) string { return k.run("kubectl get pod " + pod + " -o jsonpath='{.spec.nodeName}'") }
	machine := machineOf("pontoon-0")
	if machine == k.machines[0] {
		machine = machineOf("pontoon-1")
	}
	k.withoutFailures("drain", func() {
		k.run(strings.ReplaceAll(k.operation("Drain a machine", 0), "MACHINE", machine))
		k.await(`[ "$(kubectl get pdb pontoon -o jsonpath='{.status.disruptionsAllowed}')" = 0 ]`)
		k.run(strings.ReplaceAll(k.operation("Drain a machine", 1), "MACHINE", machine))
		k.awaitVoters(3)
	})
	members := k.run(memberIDs)
	k.withoutFailures("replace a volume", func() {
		k.run(k.operation("Replace a lost disk", 0))
		k.awaitVoters(3)
	})
	if k.run(memberIDs) == members {
		t.Error("the pod with an empty volume kept its member ID")
	}
	pods := k.run(podIDs)
	k.withoutFailures("change state.size", func() {
		k.run(k.operation("Grow the volumes", 0))
		k.apply("state: {size: 2Gi}")
	})
	k.expect(podIDs, pods)
	k.verify()
}

func TestRotateTheClusterSecret(t *testing.T) {
	k := newCluster(t)
	k.apply("configData: {access: {tokenlifetime: 1m}}")
	pods := k.run(podIDs)
	k.run(k.operation("Change secrets", 0) + "mv secret old; pontoon cluster secret new")
	for _, step := range [][2]string{{"old new", "safe to make it sign"}, {"new old", "safe to remove it"}, {"new", "no rotation is in progress"}} {
		k.withoutFailures("use the secrets "+step[0], func() {
			k.run("awk 1 " + step[0] + " > secret\n" + k.operation("Change secrets", 1))
			// Changing a pod makes its kubelet update the mounted Secrets now, instead of within two minutes.
			k.await("kubectl annotate pod" + nodePods + " --overwrite e2e=$RANDOM; kubectl exec pontoon-0 -- pontoon cluster trust | grep " + quote(step[1]))
		})
	}
	k.apply()
	k.run(k.operation("Change secrets", 0) + "cmp secret new")
	k.expect(podIDs, pods)
	k.verify()
}
