package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// backupInterval is the documented 2 s, plus time for one upload on a busy machine.
const backupInterval = 5 * time.Second

// lose freezes pods, so that they cannot write a last backup, and deletes them with their volumes. It returns the time before
// the first pod froze.
func (k *cluster) lose(ordinals ...int) time.Time {
	var freeze, remove string
	for _, n := range ordinals {
		machine, container, _ := strings.Cut(k.run(fmt.Sprintf("kubectl get pod pontoon-%d -o jsonpath='{.spec.nodeName} {.status.containerStatuses[0].containerID}'", n)), " containerd://")
		freeze += onMachine(machine, "ctr -n k8s.io tasks kill --signal SIGSTOP "+container) + " &\n"
		remove += fmt.Sprintf(" pvc/state-pontoon-%d pod/pontoon-%[1]d", n)
	}
	lost := time.Now()
	k.run(freeze + "wait; kubectl delete --grace-period=1 --wait=false" + remove)
	for _, n := range ordinals {
		k.await(fmt.Sprintf(`kubectl get pod pontoon-%d -o json | jq -e '.metadata.deletionTimestamp == null and .status.phase == "Running"'`, n))
	}
	return lost
}

func TestRecoverFromOneVolumeAndRestoreFromNone(t *testing.T) {
	k := newCluster(t)
	// This policy would delete the surviving volume if the chart did not suspend it.
	k.apply("persistentVolumeClaimRetentionPolicy: {whenScaled: Delete}")
	before := k.run(secrets)
	step := func(section string, n int) string {
		return k.operation("Disaster recovery", 0) + k.operation(section, n)
	}
	const recovery, restore = "Recover from one volume", "Restore a backup"

	k.pushSome()
	k.run("kubectl exec pontoon-1 -- pontoon repo list") // a linearizable read: this node has all writes
	k.lose(0, 2)
	for _, n := range []int{0, 1, 0, 1, 2} { // the procedure can be repeated
		k.run(step(recovery, n))
	}
	k.awaitVoters(3)
	for _, command := range []string{"gc take-ownership --yes", "cluster resume --yes", "backup save"} {
		k.run("kubectl exec pontoon-0 -- pontoon " + command)
	}
	k.verify()

	k.await("kubectl exec pontoon-0 -- pontoon snapshot list latest -o json | grep -q index")
	var lost time.Time
	k.underLoad(k.client(), func() { lost = k.lose(0, 1, 2) }) // requests fail
	k.tags = slices.DeleteFunc(k.tags, func(p push) bool { return p.at.After(lost.Add(-backupInterval)) })

	t.Log("a restore onto a recreated volume fails, and runs again when repeated")
	k.run(k.operation("Disaster recovery", 0) + "stop_pods")
	var pods []string
	for range 2 {
		_, err := k.try(nil, step(restore, 1))
		if err == nil || !strings.Contains(err.Error(), "already holds a node's state") {
			t.Fatalf("got %v", err)
		}
		pods = append(pods, k.run("kubectl get pod -l app.kubernetes.io/component=offline -o name"))
	}
	if pods[0] == pods[1] {
		t.Errorf("the repeated command did not replace %s", pods[0])
	}
	for n := range 3 {
		k.run(step(restore, n))
	}
	k.awaitVoters(3)
	k.expect(secrets, before)
	k.pushSome()
	k.verify()
}

func TestAStandbyServesTheReplicaAndFailsOver(t *testing.T) {
	k := newCluster(t)
	replica := k.newBucket()
	k.run("kubectl create secret generic replica-keys --from-literal s3AccessKey=my-key-id --from-literal s3SecretKey=my-key")
	k.apply(k.block("kubernetes.md", "Replica and standby site", "yml", 0), fmt.Sprintf("{s3: %s, replica: {s3: %s}}", k.newBucket(), replica))
	k.pushSome()
	for range 2 { // The second wait covers the log entry which records that the layers have been copied.
		k.run("kubectl exec pontoon-0 -- pontoon storage status --wait 10m")
	}

	t.Log("only the replica and the Secrets survive")
	k.run(k.guide("Uninstall", 0) + "kubectl delete pvc --all")
	k.set("{replica: null, secrets: null}", k.block("kubernetes.md", "Replica and standby site", "yml", 1), "s3: "+replica)
	install, _, _ := strings.Cut(k.guide("Install", 0), "\n")
	k.run(install)
	k.verify()
	k.run("kubectl exec pontoon-0 -- pontoon standby failover --yes")
	k.awaitVoters(3)
	k.pushSome()
	k.verify()
}
