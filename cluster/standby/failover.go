package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Options selects the kind of a failover.
type Options struct {
	// Preview reports what a failover would do, and changes nothing.
	Preview bool `json:"preview"`
	// Force continues although a failover has begun and has not finished, or although a planned failover would break images.
	Force bool `json:"force"`
	// KeepSecrets continues although the state is known to lack a revocation.
	KeepSecrets bool `json:"keep_secrets,omitempty"`
}

// Report is the result of a failover or its preview.
type Report struct {
	// From is the old cluster. Index and Time are the last moment of its history that is kept.
	From  string    `json:"from"`
	Index uint64    `json:"index"`
	Time  time.Time `json:"time"`
	// Cluster is the ID of the new cluster. It is empty in a preview.
	Cluster string `json:"cluster,omitempty"`
	// MissingLayers counts the layers that the replica lacks, and Tags lists the tags that are reverted because of them.
	MissingLayers int           `json:"missing_layers"`
	Tags          []RevertedTag `json:"tags"`
	// Images names the other images and referrers that need these layers, as NAME:TAG or NAME@DIGEST. MoreImages is true if the
	// list is incomplete.
	Images     []string `json:"images"`
	MoreImages bool     `json:"more_images"`
	Warnings   []string `json:"warnings"`
}

// RevertedTag is a tag whose layers had not arrived.
type RevertedTag struct {
	Repository string `json:"repository"`
	Tag        string `json:"tag"`
	// Pushed is the digest that must be pushed again. Kept is the tag's digest now, or empty if the tag is deleted.
	Pushed string `json:"pushed"`
	Kept   string `json:"kept,omitempty"`
}

// Failover takes the replica from its cluster, and writes the first node of a new cluster into the data directory. The caller
// then starts that node. Views are served throughout.
func (s *Standby) Failover(ctx context.Context, o Options) (*Report, error) {
	s.failingOver.Lock()
	defer s.failingOver.Unlock()
	s.working.Lock()
	defer s.working.Unlock()
	m, err := s.beginFailover(ctx, o)
	if err != nil {
		return nil, err
	}
	report, err := s.finishFailover(ctx, m, o.Preview)
	if err != nil && !o.Preview && !errors.Is(err, replica.ErrFailedOver) {
		return nil, fmt.Errorf("the replica has been taken from the old cluster, but the failover did not finish: %w. "+
			"Run `pontoon standby failover --force`", err)
	}
	return report, err
}

// beginFailover checks that a failover is possible, and takes the marker unless this is a preview.
func (s *Standby) beginFailover(ctx context.Context, o Options) (m replica.Marker, err error) {
	if err := s.checkNoOwner(ctx); err != nil {
		return m, err
	}
	if s.current == nil {
		return m, errors.Join(errors.New("this node has not loaded the registry's state"), s.problem)
	}
	if err := cmp.Or(cluster.HasState(s.cfg.DataDir), s.checkLogin()); err != nil {
		return m, err
	}
	if m, err = s.readMarker(ctx); err != nil || o.Preview {
		return m, err
	}
	// Taking the marker freezes the old cluster, so errors such as a missing key must be found first.
	if _, err := s.catchUp(ctx, m); err != nil {
		return m, err
	}
	if _, err := s.checkLosses(ctx); errors.Is(err, errLacksRevocation) && !o.KeepSecrets {
		return m, fmt.Errorf("the command has changed nothing: %w. If the primary site still runs, wait for the replica instead", err)
	}
	if !o.Force && m.Failover == nil {
		if err := s.checkPlanned(ctx); err != nil {
			return m, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 3*callTimeout)
	defer cancel()
	if m, err = replica.TakeMarker(ctx, s.cfg.Objects, s.cfg.Node, o.Force); errors.Is(err, replica.ErrFailedOver) {
		err = fmt.Errorf("%w: if it has failed or that node is gone, run `pontoon standby failover --force`", err)
	}
	return m, err
}

var errLacksRevocation = errors.New("the replica's log lacks a change of access")

// checkLosses returns errLacksRevocation if a failover would undo a revocation, and another error if that is unknown.
func (s *Standby) checkLosses(ctx context.Context) (warnings []string, err error) {
	if s.cfg.Losses == nil {
		return nil, nil
	}
	v := s.current.View()
	defer v.Close()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	warnings, missing, err := s.cfg.Losses(ctx, v)
	if missing != 0 {
		when := time.Unix(0, missing).UTC().Format(time.RFC3339)
		if v.Access().Identities() != nil {
			when += " (until the upgrade is finalized, any change may be one)"
		}
		return warnings, fmt.Errorf("%w at %s, so revoked credentials work again after a failover. "+
			"Only `pontoon standby failover --keep-secrets` accepts that. Repeat recent revocations afterwards",
			errLacksRevocation, when)
	}
	if err != nil {
		return warnings, fmt.Errorf("cannot check for later revocations: %w", err)
	}
	return warnings, nil
}

// checkPlanned returns an error if a planned failover would break images that the primary site can still repair. A failover
// counts as planned if all repositories are frozen.
func (s *Standby) checkPlanned(ctx context.Context) error {
	v := s.current.View()
	defer v.Close()
	freezes, err := v.Freezes()
	planned := slices.ContainsFunc(freezes, func(f *metav1.Freeze) bool { return f.GetRepositories() == policy.Everything })
	if err != nil || !planned {
		return err
	}
	var report Report
	if _, err := s.inspect(ctx, v, &report); err != nil || len(report.Images) == 0 {
		return err
	}
	return fmt.Errorf("the failover has not begun, because layers are missing in the replica, for example of %s: %s, and try again. "+
		"If that site is lost, run `pontoon standby failover --force`", report.Images[0], repairAdvice)
}

// checkNoOwner returns an error if a failover or a swap has made the replica a primary store.
func (s *Standby) checkNoOwner(ctx context.Context) error {
	id, err := s.storeOwner(ctx)
	if id != "" {
		return fmt.Errorf("the store is already the primary store of cluster %.64q: "+
			"after a failover, join that cluster with cluster.join. Otherwise, set storage to that cluster's replica", id)
	}
	return err
}

// catchUp brings the state to the marker's position, and returns warnings for the report. A damaged log must not prevent a
// failover. All other errors do, because the log would be lost although it is intact.
func (s *Standby) catchUp(ctx context.Context, m replica.Marker) (warnings []string, err error) {
	switch err := s.advance(ctx, m); {
	case err == nil:
	case s.current == nil, !backup.IsLost(err) && !errors.Is(err, errIncomplete):
		return nil, fmt.Errorf("read the last changes from the replica: %w", err)
	default:
		warnings = append(warnings, "the last changes in the replica cannot be applied, and are lost: "+err.Error())
	}
	if m.Complete.Index == 0 {
		warnings = append(warnings,
			"the replica is not complete, so images that are not listed may lack layers: run `pontoon gc verify` after the failover")
	}
	if s.current.isAhead(m) && m.Complete.Index > 0 {
		warnings = append(warnings, errRolledBack.Error())
	}
	if err := s.checkSecret(m); err != nil {
		warnings = append(warnings, err.Error())
	}
	return warnings, nil
}

func (s *Standby) finishFailover(ctx context.Context, m replica.Marker, preview bool) (*Report, error) {
	warnings, err := s.catchUp(ctx, m)
	if err != nil {
		return nil, err
	}
	report := &Report{Warnings: append([]string{}, warnings...)}
	losses, err := s.checkLosses(ctx)
	report.Warnings = append(report.Warnings, losses...)
	if err != nil {
		report.Warnings = append(report.Warnings, err.Error())
	}
	v := s.current.View()
	defer v.Close()
	system, err := v.System()
	if err != nil {
		return nil, err
	}
	report.Warnings = append(report.Warnings, meta.RestoreWarnings(system)...)
	missing, err := s.inspect(ctx, v, report)
	if err != nil {
		return nil, err
	}
	report.From, report.Index, report.Time = s.current.source.Cluster, v.Index(), s.asOf.UTC()
	if preview {
		return report, nil
	}
	claim, err := s.found(ctx, m, v, missing)
	if err != nil {
		return nil, err
	}
	report.Cluster = claim.Owner.Cluster
	if err := s.takeOwnership(ctx, claim); err != nil {
		report.Warnings = append(report.Warnings,
			"run `pontoon gc take-ownership`, because the other standby nodes join only then: "+err.Error())
	}
	if err := s.removePendingClaim(); err != nil {
		report.Warnings = append(report.Warnings, err.Error())
	}
	s.cfg.Log.WarnContext(ctx, "failed over", "from", report.From, "index", report.Index, "cluster", report.Cluster,
		"missing_layers", report.MissingLayers, "reverted_tags", report.Tags, "broken_images", report.Images)
	return report, nil
}

// found restores the state of v into the data directory, with the held tags reverted and the missing layers marked as lost.
func (s *Standby) found(ctx context.Context, m replica.Marker, v *meta.View, missing *Missing) (claim pendingClaim, err error) {
	into, err := cluster.OpenRestoration(s.cfg.DataDir)
	if err != nil {
		return claim, err
	}
	defer func() { err = errors.Join(err, into.Close()) }()
	reader, writer := io.Pipe()
	var export errgroup.Group
	export.Go(func() error { return writer.CloseWithError(v.Export(writer)) })
	if err := errors.Join(meta.Import(into.Store(), reader), reader.Close(), export.Wait()); err != nil {
		return claim, err
	}
	if err := missing.prepare(ctx, into.Store(), s.cfg.Layers, s.cfg.StoreName, m.Complete.Index > 0); err != nil {
		return claim, err
	}
	if err := into.Found(time.Now()); err != nil {
		return claim, err
	}
	err = into.Record(time.Now(), &metav1.Command{Kind: &metav1.Command_SetReplica{SetReplica: &metav1.SetReplica{}}},
		&metav1.Command{Kind: &metav1.Command_ResumeWebhooks{ResumeWebhooks: &metav1.ResumeWebhooks{}}})
	if err == nil {
		err = missing.Record(into)
	}
	if err == nil {
		claim, err = s.savePendingClaim(into, m.Failover)
	}
	if err == nil {
		err = s.checkNotSuperseded(ctx, m.Failover)
	}
	if err != nil {
		return claim, err
	}
	_, err = into.Finish()
	return claim, err
}

// checkNotSuperseded returns an error if another failover has been forced since own began, or a swap has taken the store. Two
// clusters would use the store otherwise.
func (s *Standby) checkNotSuperseded(ctx context.Context, own *replica.Failover) error {
	m, err := s.readMarker(ctx)
	switch f := m.Failover; {
	case err != nil:
		return err
	case f == nil:
		return errors.New("the replica's ownership marker has been replaced")
	case f.Node != own.Node || !f.Time.Equal(own.Time):
		return fmt.Errorf("%w, on node %.64q, and replaces this one: empty the data directory of this node, and restart it",
			replica.ErrFailedOver, f.Node)
	}
	return s.checkNoOwner(ctx)
}
