package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// internalFaults returns the faults that can only be injected from inside a node; see harness.FaultAPI.
func internalFaults() []fault {
	return []fault{
		{name: "clock-jump", weight: 2, inject: shiftClock((*testbed).take)},
		{name: "clock-jump-leader", weight: 2, inject: shiftClock((*testbed).takeLeader)},
		{name: "disk-slow", weight: 1, inject: slowDisk((*testbed).take)},
		{name: "disk-slow-leader", weight: 1, inject: slowDisk((*testbed).takeLeader)},
		{name: "disk-hang", weight: 1, hold: [2]time.Duration{time.Second, 14 * time.Second}, inject: hangDisk((*testbed).take)},
		{name: "disk-hang-leader", weight: 1, hold: [2]time.Duration{time.Second, 14 * time.Second}, inject: hangDisk((*testbed).takeLeader)},
		{name: "exit-at-point", weight: 3, confined: true, inject: exitAtPoint((*testbed).take)},
		{name: "exit-at-point-leader", weight: 3, confined: true, inject: exitAtPoint((*testbed).takeLeader)},
	}
}

// requireFaultAPI returns an error if the node has no fault injection.
func requireFaultAPI(n *harness.Node) error {
	if n.Faults == nil {
		return fmt.Errorf("NOT RUN, %s was built without the tag faults: %w", n.Name, errNoTarget)
	}
	return nil
}

// shiftClock returns a fault that shifts a node's wall clock by up to an hour in either direction.
func shiftClock(target func(*testbed, *rand.Rand) (*harness.Node, error)) injectFunc {
	return func(ctx context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
		offset := time.Duration(1+rng.IntN(3600)) * time.Second
		if rng.IntN(2) == 0 {
			offset = -offset
		}
		n, err := target(a, rng)
		if err == nil {
			err = requireFaultAPI(n)
		}
		if err != nil {
			return nil, "", err
		}
		heal := func(ctx context.Context) error { return n.Faults.SetClockOffset(ctx, 0) }
		return heal, fmt.Sprintf("%s by %v", n.Name, offset), n.Faults.SetClockOffset(ctx, offset)
	}
}

// slowDisk returns a fault that delays each write to a node's Raft log, its state, or both.
func slowDisk(target func(*testbed, *rand.Rand) (*harness.Node, error)) injectFunc {
	return func(ctx context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
		delay, which := time.Duration(10+rng.IntN(490))*time.Millisecond, rng.IntN(3)
		n, err := target(a, rng)
		if err == nil {
			err = requireFaultAPI(n)
		}
		if err != nil {
			return nil, "", err
		}
		heal := func(ctx context.Context) error { return n.Faults.SetDiskFaults(ctx, map[string]harness.DiskFault{}) }
		harm, what := diskFaults(which, harness.DiskFault{Delay: delay.String()})
		return heal, fmt.Sprintf("%s, each write of its %s by %v", n.Name, what, delay), n.Faults.SetDiskFaults(ctx, harm)
	}
}

// diskFaults applies a disk fault to the log (0), the state (1) or both.
func diskFaults(which int, does harness.DiskFault) (map[string]harness.DiskFault, string) {
	switch which {
	case 0:
		return map[string]harness.DiskFault{"log": does}, "log"
	case 1:
		return map[string]harness.DiskFault{"state": does}, "state"
	}
	return map[string]harness.DiskFault{"log": does, "state": does}, "log and state"
}

// hangDisk returns a fault that blocks all writes to a node's log or state. The node exits after ten seconds, and is restarted
// when the fault is healed.
func hangDisk(target func(*testbed, *rand.Rand) (*harness.Node, error)) injectFunc {
	return func(ctx context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
		which := rng.IntN(3)
		n, err := target(a, rng)
		if err == nil {
			err = requireFaultAPI(n)
		}
		if err != nil {
			return nil, "", err
		}
		n.Proc.AllowExit()
		heal := func(ctx context.Context) error {
			// A node that has exited has no fault left to remove.
			if err := n.Faults.SetDiskFaults(ctx, map[string]harness.DiskFault{}); err != nil && !n.Proc.ExitsWithin(5*time.Second) {
				return err
			}
			return n.SuperviseUntilReady(ctx, time.Minute)
		}
		harm, what := diskFaults(which, harness.DiskFault{Hang: true})
		return heal, fmt.Sprintf("%s, its %s", n.Name, what), n.Faults.SetDiskFaults(ctx, harm)
	}
}

// exitPoints returns the fault points at which a process can be made to exit: between two steps of an operation.
func exitPoints() []string {
	return []string{"log.store.before", "log.store.after", "log.delete.after", "log.set.after", "state.apply.before", "state.apply.after",
		"state.commit.before", "state.commit.after", "ledger.propose.before", "ledger.propose.after", "store.write.after", "store.save.after",
		"store.finish.before", "store.finish.after", "gc.delete.before", "gc.delete.after", "archive.put.before", "archive.put.after", "node.step"}
}

// exitAtPoint returns a fault that makes a node exit at a fault point, as kill -9 would. A node that has not reached the point is
// killed when the fault is healed.
func exitAtPoint(target func(*testbed, *rand.Rand) (*harness.Node, error)) injectFunc {
	return func(ctx context.Context, a *testbed, rng *rand.Rand) (func(context.Context) error, string, error) {
		point, skip := exitPoints()[rng.IntN(len(exitPoints()))], rng.IntN(20)
		n, err := target(a, rng)
		if err == nil {
			err = requireFaultAPI(n)
		}
		if err != nil {
			return nil, "", err
		}
		n.Proc.AllowExit()
		heal := func(context.Context) error {
			n.Proc.Kill()
			return startAll([]*harness.Node{n})(ctx)
		}
		_, err = n.Faults.Arm(ctx, harness.FaultRule{Point: point, Action: "exit", Skip: skip})
		return heal, fmt.Sprintf("%s at %s, the %d. time", n.Name, point, skip+1), err
	}
}
