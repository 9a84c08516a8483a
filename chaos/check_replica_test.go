package chaos

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// completeIndex returns the log index up to which the replica's marker reports it as complete, or 0.
func (s *replicaStore) completeIndex() uint64 {
	var marker struct {
		Complete, Backups struct{ Index uint64 }
		Pointer           struct{ ID string }
	}
	body, err := os.ReadFile(filepath.Join(s.Root, s.Name, "_objects", "pontoon-replica.json"))
	if err != nil || json.Unmarshal(body, &marker) != nil {
		return 0
	}
	series, _ := filepath.Glob(filepath.Join(s.Root, s.Name, "pontoon-marker", marker.Pointer.ID, "[0-9]*")) // the pattern is valid
	if marker.Pointer.ID != "" && len(series) > 0 {
		body, err = os.ReadFile(series[0])
		if err != nil || json.Unmarshal(body, &marker) != nil {
			return 0
		}
	}
	return min(marker.Complete.Index, marker.Backups.Index) // Entries after the archived log are only clock ticks.
}

// oldestSnapshot returns the index of the oldest snapshot in the replica, or 0.
func (s *replicaStore) oldestSnapshot() uint64 {
	manifests, _ := filepath.Glob(filepath.Join(s.Root, s.Name, "pontoon-backup", "*", "*", "full", "*", "manifest.json")) // the pattern is valid
	if len(manifests) == 0 {
		return 0
	}
	digits, _, _ := strings.Cut(filepath.Base(filepath.Dir(manifests[0])), "-")
	index, _ := strconv.ParseUint(digits, 10, 64) // 0 makes the check stricter
	return index
}

// watchReplica records the moments that the replica reports as complete. It keeps verifying the oldest one that has not expired,
// whose layers are the next to be deleted (I15).
func (r *chaosRun) watchReplica(ctx context.Context) {
	var reported []uint64
	for ctx.Err() == nil {
		if index := r.testbed.replica.completeIndex(); index > 0 {
			reported = append(reported, index)
		}
		oldest := r.testbed.replica.oldestSnapshot()
		if reported = slices.DeleteFunc(reported, func(index uint64) bool { return index < oldest }); len(reported) > 0 {
			r.verifyReplica(reported[0])
		}
		pause(ctx, 3*time.Second)
	}
}

// verifyReplica rebuilds the state at an index from the replica alone, and reads all its layers there (I15).
func (r *chaosRun) verifyReplica(index uint64) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	s := r.testbed.replica
	oldest := s.oldestSnapshot()
	out, err := exec.CommandContext(ctx, r.gc.binary, "snapshot", "verify", "latest", "--to", strconv.FormatUint(index, 10), "--deep", "--config", s.config).CombinedOutput()
	if err != nil && (oldest > index || s.oldestSnapshot() != oldest) {
		return // Snapshots have expired in the meantime.
	}
	r.workload.countCheck("I15")
	if err != nil {
		r.workload.violation("I15", "the replica was reported as complete up to index %d, and cannot restore it: %v\n%.1000s", index, err, out)
	}
}

// checkReplica checks that the replica catches up (I15). It also checks that repairs have not hidden a layer that garbage
// collection deleted too early (I2).
func (r *chaosRun) checkReplica() {
	if _, err := r.testbed.cluster.Nodes[0].CLI("storage", "status", "--wait", "100s"); err != nil {
		r.workload.violation("I15", "the replica does not catch up at the end: %v", err)
		return
	}
	r.verifyReplica(r.testbed.replica.completeIndex())
	repairs := 0
	for _, n := range *r.testbed.cluster.AllNodes {
		log, _ := os.ReadFile(n.LogFile()) // A node that never started has no log.
		for line := range strings.Lines(string(log)) {
			var repair struct {
				Key     string
				Missing bool
			}
			if !strings.Contains(line, "repairing a blob in the primary store") || json.Unmarshal([]byte(line), &repair) != nil {
				continue
			}
			repairs++
			if _, damaged := r.testbed.replica.damaged[repair.Key]; repair.Missing && !damaged {
				r.workload.violation("I2", "%s found the live key %s missing from the bucket, and no fault had deleted it", n.Name, repair.Key)
			}
		}
	}
	r.t.Logf("faults damaged %d layers, and nodes began %d repairs", len(r.testbed.replica.damaged), repairs)
}
