package verification

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// A failed check is repeated after an eighth of the time for which it has been failing, within these limits.
	retryMin, retryMax = 2 * time.Second, time.Hour
	// maxProblemBytes limits result.Problem.
	maxProblemBytes = 1000
)

// result is the outcome of a check's last verification. It is stored as JSON, so fields may only be added.
type result struct {
	// Setup is a hash of the locations, keys and identities to which the result applies.
	Setup string    `json:"setup"`
	Began time.Time `json:"began"`
	// Resource is that of the check. It is set when the result is stored.
	Resource string `json:"resource,omitempty"`
	// Extent is the backup that was last found. Probes advance it in memory.
	Extent backup.Extent `json:"extent,omitzero"`
	// Marked is true once Site.Directory has received its marker.
	Marked bool `json:"marked,omitempty"`
	// DamageFound is when Suspect last got a new value.
	DamageFound time.Time `json:"damage_found,omitzero"`

	// The other fields are set only after a failure.
	Problem      string    `json:"problem,omitempty"`
	FailingSince time.Time `json:"failing_since,omitzero"`
	Retry        time.Time `json:"retry,omitzero"`
	// Copied is true if this series of failures has copied backups from the other site. Escalated is true if it has started a
	// snapshot or a scrub.
	Copied    bool `json:"copied,omitempty"`
	Escalated bool `json:"escalated,omitempty"`
	// Suspect is the digest of a bad layer, which the next verification reads first.
	Suspect []byte `json:"suspect,omitempty"`
}

// noteBadLayer makes a layer the suspect.
func (r *result) noteBadLayer(d meta.Digest) {
	if meta.Digest(r.Suspect) != d {
		r.Suspect, r.DamageFound = d.Bytes(), time.Now()
	}
}

// finish records the outcome of the verification.
func (r *result) finish(err error) {
	if err == nil {
		*r = result{Setup: r.Setup, Began: r.Began, Extent: r.Extent, Marked: r.Marked, DamageFound: r.DamageFound}
		return
	}
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	r.Problem = strings.ToValidUTF8(text[:min(len(text), maxProblemBytes)], "")
	r.FailingSince = cmp.Or(r.FailingSince, r.Began)
	r.Retry = time.Now().Add(min(max(retryMin, time.Since(r.FailingSince)/8, time.Since(r.Began)), retryMax))
}

// due returns when the next verification is due.
func (r *result) due(interval time.Duration) time.Time {
	switch {
	case time.Until(r.Began) > time.Minute: // The clock was set back.
		return time.Now()
	case r.Problem != "":
		return r.Retry
	}
	return r.Began.Add(interval)
}

// checkpointID identifies the job checkpoint that holds the results. A checkpoint works before an upgrade is finalized, and a restore
// drops it. If it is evicted, the next leader verifies again.
var checkpointID = sha256.Sum256([]byte(actor))

// readResults returns the stored results by the names of their checks.
func readResults(ctx context.Context, ledger meta.Ledger, read meta.Read) (saved map[string]result, err error) {
	err = ledger.View(ctx, read, func(v *meta.View) error {
		body, err := v.LayerCheckpoint(checkpointID)
		if err == nil && json.Unmarshal(body, &saved) != nil {
			saved = nil // There is no usable checkpoint, so every check is due.
		}
		return err
	})
	if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNSUPPORTED {
		return nil, fmt.Errorf("read the last verification: %w", err)
	}
	return saved, nil
}

// LastDamage returns when a verification last found new damage in a store. isCurrent is true if the last verification has found
// a bad layer, or its result cannot be read. resource names the store as in a JobProblem. Any node can call it.
func LastDamage(ctx context.Context, ledger meta.Ledger, resource string) (found time.Time, isCurrent bool) {
	saved, err := readResults(ctx, ledger, meta.Read{Local: true})
	for _, r := range saved {
		if r.Resource != resource {
			continue
		}
		if r.DamageFound.After(found) {
			found = r.DamageFound
		}
		isCurrent = isCurrent || len(r.Suspect) > 0
	}
	return found, isCurrent || err != nil
}

// load reads the results of the previous leader.
func (j *Job) load(ctx context.Context) error {
	saved, err := readResults(ctx, j.cfg.Ledger, meta.Read{})
	if err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, c := range j.checks {
		c.result = saved[c.name]
	}
	return nil
}

// save stores the results for the next leader.
func (j *Job) save(ctx context.Context) error {
	results := map[string]result{}
	for _, c := range j.checks {
		r := c.result
		r.Resource = c.resource
		results[c.name] = r
	}
	body, err := json.Marshal(results)
	if err != nil {
		return err
	}
	save := &metav1.SaveLayerCheckpoint{Id: checkpointID[:], State: body}
	return j.cfg.propose(ctx, &metav1.Command{Kind: &metav1.Command_SaveLayerCheckpoint{SaveLayerCheckpoint: save}})
}

// facts is what the checks need from the metadata.
type facts struct {
	members int
	regions meta.RegionStores
	system  *metav1.System
	replica *metav1.Replica
	backups []meta.BackupItem
	// latest is the newest complete snapshot in the backup location, or nil.
	latest *metav1.Backup
	// snapshotting and scrubbing are true while a snapshot is written, and during a requested pass of the scrub.
	paused, snapshotting, scrubbing bool
}

func (c *Config) readFacts(ctx context.Context) (f facts, err error) {
	err = c.view(ctx, func(v *meta.View) error {
		system, systemErr := v.System()
		row, replicaErr := v.Replica()
		backups, backupErr := v.Backups()
		paused, pauseErr := v.Paused()
		scrub, scrubErr := v.Scrub()
		f = facts{system: system, replica: row, backups: backups, paused: paused, scrubbing: scrub.GetRunning().GetRequested()}
		nodes, nodesErr := v.Nodes()
		f.members, f.regions = len(nodes), v.RegionStores()
		return cmp.Or(systemErr, replicaErr, backupErr, pauseErr, scrubErr, nodesErr)
	})
	for _, b := range f.backups {
		switch {
		case b.GetPlace() != backup.PlaceArchive:
		case b.GetState() == metav1.BackupState_BACKUP_STATE_OPEN:
			f.snapshotting = true
		case b.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE && b.GetIndex() > f.latest.GetIndex():
			f.latest = b.Backup
		}
	}
	return f, err
}

// setup returns the current value of result.Setup for a site.
func (j *Job) setup(s *Site, f facts) string {
	parts := []string{s.Location, fmt.Sprint(f.system.GetClusterId(), f.system.GetIncarnation(), j.cfg.Log != nil)}
	if s == j.cfg.Replica {
		parts = append(parts, f.replica.GetId())
	}
	parts = append(parts, j.publicKeys...)
	return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(parts, "\n"))))
}

// publicKeys returns the public keys of the identities that decrypt backups.
func publicKeys(keys crypt.Keys) (all []string) {
	for _, identity := range keys.Identities {
		switch identity := identity.(type) {
		case *age.X25519Identity:
			all = append(all, identity.Recipient().String())
		case *age.HybridIdentity:
			all = append(all, identity.Recipient().String())
		}
	}
	return all
}
