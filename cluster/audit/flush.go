package audit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
)

const (
	// flushTimeout limits Flush.
	flushTimeout = 20 * time.Second
	// membersLabel precedes the short IDs of the cluster's nodes in the reason of a checkpoint.
	membersLabel = "; members:"
)

// Flush makes all nodes copy their records to the archive and the replica, so that a failover keeps them.
func (t *Trail) Flush(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	var nodes errgroup.Group
	for id, name := range readCluster(ctx, t.cfg.Ledger).members {
		nodes.Go(func() error {
			if err := t.flushNode(ctx, id); err != nil {
				return fmt.Errorf("the newest audit records of node %s are not in the replica: %w", name, err)
			}
			return nil
		})
	}
	return nodes.Wait()
}

func (t *Trail) flushNode(ctx context.Context, id string) error {
	if id == t.cfg.NodeID {
		return t.flushOwn(ctx)
	}
	conn, err := t.dial(id)
	if err != nil {
		return err
	}
	responses, err := auditv1.NewTrailServiceClient(conn).ListSegments(ctx, &auditv1.ListSegmentsRequest{Flush: true})
	if err == nil {
		_, err = responses.Recv()
	}
	switch {
	case err == nil:
		return errors.New("its release copies them only at intervals")
	case errors.Is(err, io.EOF):
		return nil
	}
	return fromStatusError(err)
}

func (t *Trail) flushOwn(ctx context.Context) error {
	if _, err := (liveStore{t.journals, t}).list(ctx, nil); err != nil { // writes the latest changes
		return err
	}
	t.recordCheckpoint(ctx, actionFlush, "the node copies its records to the replica")
	if err := t.syncAndSeal(0); err != nil {
		return err
	}
	t.shipper.listed.Store(nil)
	return t.shipper.shipAndReplicate(ctx)
}

// recordCheckpoint records a note from which a restored cluster can tell whether it has all earlier records. It lists the members,
// because a node that has shipped nothing leaves no trace in the archive.
func (t *Trail) recordCheckpoint(ctx context.Context, action, reason string) {
	t.queue.closeWindow(0)
	t.flush()
	if t.problem("write "+pulls) != nil { // without the note, a gap is reported
		return
	}
	note := t.newNote(action, "%s%s", reason, membersLabel)
	for _, id := range slices.Sorted(maps.Keys(readCluster(ctx, t.cfg.Ledger).members)) {
		note.Reason += " " + shortID(id)
	}
	note.Subject = fmt.Sprintf(positionFormat, pulls, t.journals[pulls].End())
	t.Record(note)
}

func isCheckpoint(r *Record) bool { return r.GetAction() == actionStop || r.GetAction() == actionFlush }

func shortID(id string) string { return fmt.Sprintf("%.8s", id) }
