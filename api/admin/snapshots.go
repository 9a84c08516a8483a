package admin

import (
	"context"
	"encoding/hex"
	"io"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Backups takes snapshots, and works on any node. Its errors are *meta.Error values that say what to do.
type Backups interface {
	// Request asks the leader to write a snapshot to the configured backup storage, and returns its ID.
	Request(ctx context.Context, by *metav1.Envelope, hold bool) (id string, err error)
	// Read writes the state to w as one file. It calls opened with the snapshot's ID before the first byte. On an error
	// the snapshot is abandoned.
	Read(ctx context.Context, by *metav1.Envelope, hold bool, opened func(id string) error, w io.Writer) (*adminv1.WrittenSnapshot, error)
}

// restoreWarner is implemented by Backups that know why a snapshot may not be enough for a complete restore.
type restoreWarner interface {
	RestoreWarnings(context.Context) []string
}

func (s *snapshotService) warnings(ctx context.Context) []string {
	if w, ok := s.backups.(restoreWarner); ok {
		return w.RestoreWarnings(ctx)
	}
	return nil
}

// snapshotService implements SnapshotService.
type snapshotService struct {
	ledger  meta.Ledger
	backups Backups
	// poll is the interval at which a snapshot is polled for a waiting client.
	poll time.Duration
}

const (
	snapshotPollInterval = 500 * time.Millisecond
	// chunkBytes is the amount of a snapshot file that one message carries.
	chunkBytes = 256 << 10
	// maxFileNameLength is in bytes.
	maxFileNameLength = 512
	// filePlace is the value of metav1.Backup.Place for a snapshot that is written to a file.
	filePlace = "file"
)

func (s *snapshotService) SaveSnapshot(
	ctx context.Context, req *adminv1.SaveSnapshotRequest, stream *connect.ServerStream[adminv1.SaveSnapshotResponse],
) error {
	id, err := s.backups.Request(ctx, envelope(ctx), req.GetHold())
	if err != nil {
		return err
	}
	var last *adminv1.Snapshot
	tick := time.NewTicker(s.poll)
	defer tick.Stop()
	for {
		now, err := s.find(ctx, id)
		switch {
		case meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE && ctx.Err() == nil && last != nil:
			now = last // there is no leader now; the next one continues the snapshot
		case err != nil:
			return err
		}
		if !proto.Equal(now, last) {
			if err := stream.Send(&adminv1.SaveSnapshotResponse{Snapshot: now, Warnings: s.warnings(ctx)}); err != nil {
				return err
			}
			last = now
		}
		if now.GetState() == metav1.BackupState_BACKUP_STATE_RETIRED {
			return meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_BACKUP,
				"backup %s was abandoned before it was complete: see the leader's log", id)
		}
		if now.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE || req.GetNoWait() {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (s *snapshotService) ReadSnapshot(
	ctx context.Context, req *adminv1.ReadSnapshotRequest, stream *connect.ServerStream[adminv1.ReadSnapshotResponse],
) error {
	opened := func(id string) error {
		return stream.Send(&adminv1.ReadSnapshotResponse{Kind: &adminv1.ReadSnapshotResponse_Id{Id: id}})
	}
	written, err := s.backups.Read(ctx, envelope(ctx), req.GetHold(), opened, chunkWriter{stream})
	if err != nil {
		return err
	}
	return stream.Send(&adminv1.ReadSnapshotResponse{Kind: &adminv1.ReadSnapshotResponse_Written{Written: written}})
}

// chunkWriter sends the bytes that are written to it as messages of a stream.
type chunkWriter struct {
	stream *connect.ServerStream[adminv1.ReadSnapshotResponse]
}

func (w chunkWriter) Write(p []byte) (n int, err error) {
	for n < len(p) {
		part := p[n:min(len(p), n+chunkBytes)]
		if err := w.stream.Send(&adminv1.ReadSnapshotResponse{Kind: &adminv1.ReadSnapshotResponse_Data{Data: part}}); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

func (s *snapshotService) CompleteSnapshot(
	ctx context.Context, req *adminv1.CompleteSnapshotRequest,
) (*adminv1.CompleteSnapshotResponse, error) {
	w, name := req.GetWritten(), req.GetName()
	if len(name) < 1 || len(name) > maxFileNameLength {
		return nil, invalidField(metav1.Noun_NOUN_BACKUP, "name",
			"got %d bytes, expected a file name of 1 to %d", len(name), maxFileNameLength)
	}
	open, err := s.find(ctx, w.GetId())
	if err != nil {
		return nil, err
	}
	if open.GetPlace() != filePlace {
		return nil, invalid(metav1.Noun_NOUN_BACKUP, "backup %s: is not a backup to a file; the leader completes it", w.GetId())
	}
	_, err = s.ledger.Propose(ctx, &metav1.Command{
		Envelope: envelope(ctx),
		Kind: &metav1.Command_CompleteBackup{CompleteBackup: &metav1.CompleteBackup{
			Id: w.GetId(), Index: w.GetIndex(), Term: w.GetTerm(), ClusterTime: w.GetClusterTime(), WallTime: w.GetWallTime(),
			Name: name, Size: w.GetSize(), Sha256: w.GetSha256(),
		}},
	})
	if err != nil {
		return nil, err
	}
	found, err := s.find(ctx, w.GetId())
	return &adminv1.CompleteSnapshotResponse{Snapshot: found, Warnings: s.warnings(ctx)}, err
}

func (s *snapshotService) ListSnapshots(ctx context.Context, _ *adminv1.ListSnapshotsRequest) (*adminv1.ListSnapshotsResponse, error) {
	out := &adminv1.ListSnapshotsResponse{}
	return out, s.ledger.View(ctx, meta.Read{}, func(v *meta.View) (err error) {
		rows, err := v.Backups()
		if err != nil {
			return err
		}
		for _, row := range rows {
			out.Snapshots = append(out.Snapshots, snapshotOf(row.ID, row.Backup))
		}
		out.OldestRestorable, _, err = v.OldestRestorable()
		return err
	})
}

func (s *snapshotService) RetireSnapshot(ctx context.Context, req *adminv1.RetireSnapshotRequest) (*adminv1.RetireSnapshotResponse, error) {
	_, err := s.ledger.Propose(ctx, &metav1.Command{Envelope: envelope(ctx), Kind: &metav1.Command_RetireBackup{
		RetireBackup: &metav1.RetireBackup{Id: req.GetId(), Release: req.GetRelease()}}})
	if err != nil {
		return nil, err
	}
	found, err := s.find(ctx, req.GetId())
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		found, err = &adminv1.Snapshot{Id: req.GetId(), State: metav1.BackupState_BACKUP_STATE_RETIRED}, nil // already deleted
	}
	return &adminv1.RetireSnapshotResponse{Snapshot: found}, err
}

func (s *snapshotService) find(ctx context.Context, id string) (*adminv1.Snapshot, error) {
	var out *adminv1.Snapshot
	err := s.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		row, err := v.Backup(id)
		if err == nil {
			out = snapshotOf(id, row)
		}
		return err
	})
	return out, err
}

func snapshotOf(id string, b *metav1.Backup) *adminv1.Snapshot {
	out := &adminv1.Snapshot{
		Id: id, State: b.GetState(), Place: b.GetPlace(), Hold: b.GetHold(), OpenedBy: b.GetOpened().GetActor(),
		Index: b.GetIndex(), Name: b.GetName(), Size: b.GetSize(), Sha256: hex.EncodeToString(b.GetSha256()),
	}
	for _, t := range []struct {
		at   int64
		into **timestamppb.Timestamp
	}{
		{b.GetOpened().GetWallTime(), &out.Opened}, {b.GetWallTime(), &out.Time}, {b.GetCompleted().GetWallTime(), &out.Completed},
	} {
		if t.at != 0 {
			*t.into = timestamppb.New(time.Unix(0, t.at))
		}
	}
	return out
}
