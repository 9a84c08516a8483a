package chaos

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// snapshotFaults returns the faults that force a follower to install a snapshot. They require a small cluster.log.size.
func snapshotFaults() []fault {
	return []fault{{name: "snapshot-storm", weight: 1, exclusive: true, hold: shortHold, inject: snapshotStorm}}
}

const (
	stormRepo = "chaos/storm"
	// stormCount manifests of stormSize bytes are more than twice the testbed's Raft log, so no node keeps an older entry. A
	// manifest above 64 KiB would be stored as a blob, outside the log.
	stormSize, stormCount = 60 << 10, 40
)

// snapshotStorm keeps a follower down until the others have compacted their logs past it. Then it starts the follower a few
// times, and kills it during each snapshot transfer.
func snapshotStorm(ctx context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
	kills := 1 + rng.IntN(3)
	n, err := a.takeFollower(rng)
	if err != nil {
		return nil, "", err
	}
	n.Proc.Kill()
	before := map[*harness.Node]int64{}
	for _, other := range a.cluster.Others(n) {
		before[other] = other.LogSize()
	}
	digests, err := a.fillLog(ctx, rng.Uint64())
	if err != nil {
		return nil, "", err
	}
	for other, from := range before {
		if err := other.WaitForLog(ctx, from, "the log was compacted", 30*time.Second); err != nil {
			return nil, "", err
		}
	}
	from := n.LogSize()
	for i, has := 0, false; i < kills && !has; i++ {
		if has, err = a.killReceiver(ctx, n, rng.IntN(4)); err != nil {
			// Delete the manifests anyway, so that the state does not grow with every storm.
			return nil, "", errors.Join(fmt.Errorf("%s caught up from the log without a snapshot: %w: %w", n.Name, err, errNoTarget), a.deleteManifests(ctx, digests))
		}
	}
	n.Start()
	heal := func(ctx context.Context) error {
		if err := n.WaitForLog(ctx, from, "installed a snapshot", time.Minute); err != nil {
			return err
		}
		n.WaitReady()
		return a.deleteManifests(ctx, digests)
	}
	return heal, fmt.Sprintf("%s, killed %d times meanwhile", n.Name, kills), nil
}

// killReceiver starts a node that needs a snapshot, and kills it after the given number of pieces were sent. If the snapshot
// has fewer pieces, it kills the node after the installation.
func (a *testbed) killReceiver(ctx context.Context, n *harness.Node, pieces int) (has bool, err error) {
	var giving []*harness.ArmedRule
	for _, other := range a.cluster.Others(n) {
		if other.Faults == nil {
			continue
		}
		held, err := other.Faults.Arm(ctx, harness.FaultRule{Point: "stream.give", Action: "pause", Skip: pieces})
		if err != nil {
			return false, err
		}
		giving = append(giving, held)
	}
	from := n.LogSize()
	n.Start()
	err = retry(ctx, func() error {
		for _, held := range giving {
			if s, err := held.Status(ctx); err == nil && s.Acted > 0 {
				return nil
			}
		}
		err := n.WaitForLog(ctx, from, "installed a snapshot", 50*time.Millisecond)
		has = err == nil
		return err
	})
	n.Proc.Kill()
	for _, held := range giving {
		_, gone := held.Release(ctx)
		err = errors.Join(err, gone)
	}
	return has, err
}

// takeFollower claims a node that is not the leader.
func (a *testbed) takeFollower(rng *rand.Rand) (*harness.Node, error) {
	from := rng.IntN(len(a.cluster.Nodes))
	for i := range a.cluster.Nodes {
		n := a.cluster.Nodes[(from+i)%len(a.cluster.Nodes)]
		if leads, err := n.Metric("pontoon_raft_leader"); err == nil && leads == 0 && a.isFree(n) {
			a.claim(n)
			return n, nil
		}
	}
	return nil, errNoTarget
}

// fillLog pushes enough manifests to fill the Raft log, and returns their digests.
func (a *testbed) fillLog(ctx context.Context, salt uint64) (digests []string, err error) {
	r := a.registryClient(a.cluster.BalancerAddr, true)
	defer r.HTTP.CloseIdleConnections()
	config := []byte("{}")
	if err := retry(ctx, func() error { return r.PushBlob(ctx, stormRepo, config) }); err != nil {
		return nil, err
	}
	for i := range stormCount {
		name := fmt.Sprintf("storm-%d-%d", salt, i)
		body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/storm", Config: new(harness.Describe(harness.MediaEmpty, config)),
			Annotations: map[string]string{"storm": hex.EncodeToString(harness.RandomBytes(name, stormSize/2))}}.Encode()
		if err := retry(ctx, func() error {
			return r.PutManifest(ctx, stormRepo, harness.DigestOf(body), harness.MediaManifest, body)
		}); err != nil {
			return nil, err
		}
		digests = append(digests, harness.DigestOf(body))
	}
	return digests, nil
}

// deleteManifests deletes the manifests of a storm, so that the state does not grow with every storm.
func (a *testbed) deleteManifests(ctx context.Context, digests []string) error {
	r := a.registryClient(a.cluster.BalancerAddr, true)
	defer r.HTTP.CloseIdleConnections()
	for _, digest := range digests {
		if err := retry(ctx, func() error {
			answer, err := r.Do(ctx, http.MethodDelete, "/v2/"+stormRepo+"/manifests/"+digest, nil, nil)
			if err == nil && answer.Status != http.StatusAccepted && answer.Status != http.StatusNotFound { // 404: an earlier attempt succeeded
				err = fmt.Errorf("responded with %d: %.200s", answer.Status, answer.Body)
			}
			return err
		}); err != nil {
			return fmt.Errorf("delete %s: %w", digest, err)
		}
	}
	return nil
}

// retry retries for 30 seconds, to outlast elections.
func retry(ctx context.Context, once func() error) error {
	for deadline := time.Now().Add(30 * time.Second); ; {
		err := once()
		if err == nil || ctx.Err() != nil || time.Now().After(deadline) {
			return errors.Join(err, ctx.Err())
		}
		harness.Sleep(ctx, 50*time.Millisecond)
	}
}
