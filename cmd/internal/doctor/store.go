package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster/disk"
)

// storeLow is the free space of a directory of layers below which one image may fill it, in bytes.
const storeLow = 1 << 30

// opener answers a bucket, the same one each time.
type opener func() (*s3.Store, error)

func (p patient) store(ctx context.Context) findings {
	if p.config.Storage.Driver == "s3" {
		return tryBucket(ctx, "store", p.layers)
	}
	return p.writing(func() findings { return tryDirectory("store", p.config.Storage.Filesystem.RootDirectory) })
}

// backup examines the place of backups, where that is not the store.
func (p patient) backup(ctx context.Context) findings {
	switch b := p.config.Backup; {
	case !b.Enabled:
		return note("backup", "backups are disabled, so tags and manifests exist only in the data directories: set backup.enabled")
	case b.Directory != "":
		return p.writing(func() findings { return tryDirectory("backup", b.Directory) })
	case b.OwnBucket():
		return append(tryBucket(ctx, "backup", p.backups), p.backupRules(ctx)...)
	}
	return nil
}

func tryDirectory(check, dir string) findings {
	err := fs.Try(dir)
	if errors.Is(err, iofs.ErrNotExist) {
		return problem(check, "%s does not exist: mount it, or correct the configuration. A new cluster creates it on its first start", dir)
	}
	if err != nil {
		return problem(check, "%s (%v)", cmp.Or(fs.Refusal(err), "use a file system with hard links and locks"), err)
	}
	if free, err := disk.Free(dir); err == nil && free < storeLow {
		return warning(check, "%s has only %s free: add space, or see `pontoon gc status`", dir, mebibytes(free))
	}
	return ok(check, "files in %s can be written, synced, locked, linked, read and removed", dir)
}

func tryBucket(ctx context.Context, check string, open opener) findings {
	s, err := open()
	if err != nil {
		return problem(check, "%v", err)
	}
	if err = s.Check(ctx); err != nil && !s3.Denied(err) { // else the trial names the rights
		return problem(check, "%s", mend(err))
	}
	t := s.Try(ctx)
	out, denied := ok(check, "the bucket accepted every test request"), map[string][]string{}
	if err != nil && len(t.Failed) == 0 {
		out = problem(check, "%s", mend(err))
	}
	for _, f := range t.Failed {
		if f.Right == "" {
			out = append(out, problem(check, "%s fails: %s", f.Call, mend(f.Err))...)
			continue
		}
		denied[f.Right] = append(denied[f.Right], f.Call)
	}
	for _, right := range slices.Sorted(maps.Keys(denied)) {
		out = append(out, problem(check, "the bucket denies %s: allow %s in the policy of the node's keys or role", strings.Join(denied[right], " and "), right)...)
	}
	for _, what := range t.Untried {
		out = append(out, note(check, "not tested: %s", what)...)
	}
	if t.Left != "" {
		out = append(out, warning(check, "test data may remain under %s: delete the objects and uploads there", t.Left)...)
	}
	return out
}

const lookAtStore = "check the storage, and the network between this host and the storage"

// mend is an error of a bucket with what to do about it.
func mend(err error) string {
	way := cmp.Or(s3.Refusal(err), lookAtStore)
	if strings.Contains(err.Error(), way) {
		return err.Error()
	}
	return fmt.Sprintf("%.*s: %s", textBound/2, err, way)
}

// bucket tells of versioning, object lock and lifecycle rules.
func (p patient) bucket(ctx context.Context) findings {
	settings, err := p.inspect(ctx, p.layers)
	if err != nil {
		return warning("bucket", "the bucket settings could not be read: try again when the object store responds")
	}
	out := ok("bucket", "no conflicting versioning, object lock or lifecycle rule")
	for _, f := range settings {
		level := LevelWarning
		if f.Grave {
			level = LevelProblem
		}
		out = append(out, found(level, "bucket", "%s", f.Text)...)
	}
	return out
}

// backupRules tells of lifecycle rules that take backups away. Versions and locks are welcome there, and backups have no parts.
func (p patient) backupRules(ctx context.Context) (out findings) {
	settings, _ := p.inspect(ctx, p.backups) // the trial says that it does not answer
	for _, f := range settings {
		if f.Grave && f.Name != "uploads" {
			out = append(out, problem("backup", "the backup bucket has a rule that affects backups as it would affect layers: %s", f.Text)...)
		}
	}
	return out
}

func (p patient) inspect(ctx context.Context, open opener) ([]s3.Finding, error) {
	s, err := open()
	if err != nil {
		return nil, err
	}
	return s.Inspect(ctx, p.config.GC.Uploads)
}
