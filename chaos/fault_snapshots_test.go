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

// stormFaults make followers need whole states. They want a small cluster.log.size.
func stormFaults() []fault {
	return []fault{{name: "snapshot-storm", weight: 1, alone: true, hold: short, inject: snapshotStorm}}
}

const (
	stormRepo = "chaos/storm"
	// stormSize and stormCount are together more than twice what the log of the arena holds, so that nobody has an older entry
	// afterwards. A manifest of more than 64 KiB is a blob and not in the log.
	stormSize, stormCount = 60 << 10, 40
)

// snapshotStorm keeps a follower away while the log of all others leaves it behind, starts it, and kills it whenever it is
// being sent a state, a few times.
func snapshotStorm(ctx context.Context, a *testbed, chance *rand.Rand) (func(context.Context) error, string, error) {
	kills := 1 + chance.IntN(3)
	n, err := a.takeFollower(chance)
	if err != nil {
		return nil, "", err
	}
	n.Proc.Kill()
	before := map[*harness.Node]int64{}
	for _, other := range a.d.Others(n) {
		before[other] = other.LogSize()
	}
	digests, err := a.storm(ctx, chance.Uint64())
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
		if has, err = a.killReceiver(ctx, n, chance.IntN(4)); err != nil {
			// What was pushed goes, too: the state must not grow with every storm.
			return nil, "", errors.Join(fmt.Errorf("%s was not sent a state, the log held what it lacked: %w: %w", n.Name, err, errNobody), a.calm(ctx, digests))
		}
	}
	n.Start()
	heal := func(ctx context.Context) error {
		if err := n.WaitForLog(ctx, from, "installed a snapshot", time.Minute); err != nil {
			return err
		}
		n.WaitReady()
		return a.calm(ctx, digests)
	}
	return heal, fmt.Sprintf("%s, killed %d times meanwhile", n.Name, kills), nil
}

// killReceiver starts a node that lacks entries and kills it while it is being sent a state, of which so many pieces have gone.
// A small state has fewer; then it is killed when it has the state.
func (a *testbed) killReceiver(ctx context.Context, n *harness.Node, pieces int) (has bool, err error) {
	var giving []*harness.ArmedRule
	for _, other := range a.d.Others(n) {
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
	err = patiently(ctx, func() error {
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

// takeFollower chooses a node that does not lead.
func (a *testbed) takeFollower(chance *rand.Rand) (*harness.Node, error) {
	from := chance.IntN(len(a.d.Nodes))
	for i := range a.d.Nodes {
		n := a.d.Nodes[(from+i)%len(a.d.Nodes)]
		if leads, err := n.Metric("pontoon_raft_leader"); err == nil && leads == 0 && a.free(n) {
			a.claim(n)
			return n, nil
		}
	}
	return nil, errNobody
}

// storm pushes manifests that fill the log, and answers their digests.
func (a *testbed) storm(ctx context.Context, salt uint64) (digests []string, err error) {
	r := a.asks.Client(a.d.URL())
	defer r.HTTP.CloseIdleConnections()
	config := []byte("{}")
	if err := patiently(ctx, func() error { return r.PushBlob(ctx, stormRepo, config) }); err != nil {
		return nil, err
	}
	for i := range stormCount {
		name := fmt.Sprintf("storm-%d-%d", salt, i)
		body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/storm", Config: new(harness.Describe(harness.MediaEmpty, config)),
			Annotations: map[string]string{"storm": hex.EncodeToString(harness.RandomBytes(name, stormSize/2))}}.Encode()
		if err := patiently(ctx, func() error {
			return r.PutManifest(ctx, stormRepo, harness.DigestOf(body), harness.MediaManifest, body)
		}); err != nil {
			return nil, err
		}
		digests = append(digests, harness.DigestOf(body))
	}
	return digests, nil
}

// calm deletes what the storm pushed, so that the state does not grow with every storm.
func (a *testbed) calm(ctx context.Context, digests []string) error {
	r := a.asks.Client(a.d.URL())
	defer r.HTTP.CloseIdleConnections()
	for _, digest := range digests {
		if err := patiently(ctx, func() error {
			answer, err := r.Do(ctx, http.MethodDelete, "/v2/"+stormRepo+"/manifests/"+digest, nil, nil)
			if err == nil && answer.Status != http.StatusAccepted && answer.Status != http.StatusNotFound { // 404: an earlier attempt did it
				err = fmt.Errorf("answered %d: %.200s", answer.Status, answer.Body)
			}
			return err
		}); err != nil {
			return fmt.Errorf("delete %s: %w", digest, err)
		}
	}
	return nil
}

// patiently repeats what fails while leaders come and go.
func patiently(ctx context.Context, once func() error) error {
	for deadline := time.Now().Add(30 * time.Second); ; {
		err := once()
		if err == nil || ctx.Err() != nil || time.Now().After(deadline) {
			return errors.Join(err, ctx.Err())
		}
		harness.Sleep(ctx, 50*time.Millisecond)
	}
}
