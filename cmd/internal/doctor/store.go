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
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// lowStoreSpace is the free space of a storage directory, in bytes, below which a single image may fill it.
const lowStoreSpace = 1 << 30

// bucketOpener returns a bucket, the same instance on each call.
type bucketOpener func() (*bucket.Bucket, error)

func (t target) checkStore(ctx context.Context) findings {
	if t.config.Storage.IsBucket() {
		return probeBucket(ctx, "store", t.layers)
	}
	return t.asNodeUser(func() findings { return probeDirectory("store", t.config.Storage.Filesystem.RootDirectory) })
}

// checkBackup checks the backup location, unless it is the layer store.
func (t target) checkBackup(ctx context.Context) findings {
	switch b := t.config.Backup; {
	case !b.Enabled:
		return note("backup", "backups are disabled, so tags and manifests exist only in the data directories: set backup.enabled")
	case b.Directory != "":
		return t.asNodeUser(func() findings { return probeDirectory("backup", b.Directory) })
	case b.OwnBucket():
		return append(probeBucket(ctx, "backup", t.backups), t.checkBackupRules(ctx)...)
	}
	return nil
}

func probeDirectory(check, dir string) findings {
	err := fs.Try(dir)
	if errors.Is(err, iofs.ErrNotExist) {
		return problem(check, "%s does not exist: mount it, or correct the configuration. A new cluster creates it on its first start", dir)
	}
	if err != nil {
		return problem(check, "%s (%v)", cmp.Or(fs.Refusal(err), "use a file system with hard links and locks"), err)
	}
	if free, err := disk.Free(dir); err == nil && free < lowStoreSpace {
		return warning(check, "%s has only %s free: add space, or see `pontoon gc status`", dir, mebibytes(free))
	}
	return ok(check, "files in %s can be written, synced, locked, linked, read and removed", dir)
}

func probeBucket(ctx context.Context, check string, open bucketOpener) findings {
	s, err := open()
	if err != nil {
		return problem(check, "%v", err)
	}
	if err = s.Check(ctx); err != nil && !s.Denied(err) { // if access is denied, Try names the missing permissions
		return problem(check, "%s", withAdvice(s, err))
	}
	trial := s.Try(ctx)
	out, denied := ok(check, "the bucket accepted every test request"), map[string][]string{}
	if err != nil && len(trial.Failed) == 0 {
		out = problem(check, "%s", withAdvice(s, err))
	}
	for _, f := range trial.Failed {
		if f.Right == "" {
			out = append(out, problem(check, "%s fails: %s", f.Call, withAdvice(s, f.Err))...)
			continue
		}
		denied[f.Right] = append(denied[f.Right], f.Call)
	}
	for _, permission := range slices.Sorted(maps.Keys(denied)) {
		out = append(out, problem(check, "the bucket denies %s: %s", strings.Join(denied[permission], " and "), s.Grant(permission))...)
	}
	for _, call := range trial.Untried {
		out = append(out, note(check, "not tested: %s", call)...)
	}
	if trial.Left != "" {
		out = append(out, warning(check, "test data may remain under %s: delete the objects and uploads there", trial.Left)...)
	}
	return out
}

const storeAdvice = "check the storage, and the network between this host and the storage"

// withAdvice returns the text of a bucket's error together with a suggested fix.
func withAdvice(b *bucket.Bucket, err error) string {
	advice := cmp.Or(b.Refusal(err), storeAdvice)
	if strings.Contains(err.Error(), advice) {
		return err.Error()
	}
	return fmt.Sprintf("%.*s: %s", maxTextLength/2, err, advice)
}

// checkBucketSettings reports harmful versioning, object lock and lifecycle rules.
func (t target) checkBucketSettings(ctx context.Context) findings {
	settings, err := t.inspect(ctx, t.layers)
	if err != nil {
		return warning("bucket", "the bucket settings could not be read: try again when the object store responds")
	}
	summary := "no conflicting versioning, object lock or lifecycle rule"
	if t.config.Storage.Driver == "azure" {
		summary = "no conflicting container setting; Azure does not show lifecycle rules, so check that none deletes or archives blobs"
	}
	resource := jobs.Store
	if len(t.config.Regions) > 1 {
		resource = jobs.Region + t.config.Cluster.Region
	}
	return append(ok("bucket", "%s", summary), bucketFindings("", resource, settings)...)
}

// checkReplicaSettings reports lifecycle rules that harm the replica. Versioning and object lock protect it.
func (t target) checkReplicaSettings(ctx context.Context) findings {
	settings, _ := t.inspect(ctx, t.replica) // the replica's health check reports a bucket that does not respond
	// Copies are not resumed, so a rule may abort them early.
	return bucketFindings("replica: ", jobs.Replica, slices.DeleteFunc(settings, func(f s3.Finding) bool { return f.Name == "uploads" }))
}

func bucketFindings(prefix, resource string, settings []s3.Finding) (out findings) {
	for _, f := range settings {
		level := LevelWarning
		if f.Grave {
			level = LevelProblem
		}
		origin := &adminv1.ProblemOrigin{Resource: resource}
		if f.Grave && f.Name != "uploads" {
			origin.Ids = []string{jobs.BucketSettings}
		}
		out = append(out, newFinding(level, "bucket", "%s%s", prefix, f.Text).withOrigin(origin)...)
	}
	return out
}

// checkBackupRules reports lifecycle rules that would delete backups. Versioning and object lock do no harm to backups,
// and backups use no multipart uploads.
func (t target) checkBackupRules(ctx context.Context) (out findings) {
	settings, _ := t.inspect(ctx, t.backups) // probeBucket reports a bucket that does not respond
	for _, f := range settings {
		if f.Name == "public" {
			out = append(out, warning("backup", "%s", f.Text)...)
		}
		if f.Grave && f.Name != "uploads" {
			out = append(out, problem("backup", "the backup bucket has a rule that affects backups as it would affect layers: %s",
				f.Text)...)
		}
	}
	return out
}

func (t target) inspect(ctx context.Context, open bucketOpener) ([]s3.Finding, error) {
	s, err := open()
	if err != nil {
		return nil, err
	}
	found, err := s.Inspect(ctx, t.config.GC.Uploads)
	if driver, ok := s.Driver.(interface{ IsPublic(context.Context) bool }); ok && err == nil && driver.IsPublic(ctx) {
		found = append(found, s3.Finding{Name: "public", Text: "the bucket allows anonymous access, " +
			"so layers and backups can be read without logging in. Remove the public access from its policy and ACLs"})
	}
	return found, err
}
