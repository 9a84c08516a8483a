package gcs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
)

const (
	day = 24 * time.Hour
	// defaultSoftDelete is the soft delete duration of a new bucket, and the shortest that can be set.
	defaultSoftDelete = 7 * day
	// auxiliaryPrefix starts the names of backups and test objects.
	auxiliaryPrefix = "pontoon-"
)

// bucketSettings holds the relevant fields of https://cloud.google.com/storage/docs/json_api/v1/buckets.
type bucketSettings struct {
	Versioning       struct{ Enabled bool }
	SoftDeletePolicy struct {
		Seconds int64 `json:"retentionDurationSeconds,string"`
	}
	RetentionPolicy struct {
		Seconds int64 `json:"retentionPeriod,string"`
	}
	DefaultEventBasedHold bool
	Lifecycle             struct{ Rule []lifecycleRule }
}

// lifecycleRule applies its action to the objects that meet all conditions; see https://cloud.google.com/storage/docs/lifecycle.
type lifecycleRule struct {
	Action    struct{ Type, StorageClass string }
	Condition struct {
		Age, NumNewerVersions                          int
		IsLive                                         *bool
		DaysSinceNoncurrentTime, DaysSinceCustomTime   *int
		NoncurrentTimeBefore, CustomTimeBefore         string
		MatchesPattern, SizeAboveBytes, SizeBelowBytes string
		MatchesPrefix, MatchesSuffix                   []string
	}
}

func (s *Store) readSettings(ctx context.Context) (b bucketSettings, err error) {
	resp, err := s.do(ctx, request{method: http.MethodGet, url: s.bucketURL() + "?projection=noAcl"})
	if err == nil {
		err = resp.decode(&b)
	}
	return b, err
}

// locksObjects reports whether new objects cannot be deleted at once.
func (b bucketSettings) locksObjects() bool {
	return b.RetentionPolicy.Seconds > 0 || b.DefaultEventBasedHold
}

// Inspect reads the bucket's settings and returns the problems that it finds, with the names of package s3 and
// "softdelete". uploads is how long an upload may be idle before it expires. Inspect returns blobs.ErrUnavailable if the
// service does not respond.
func (s *Store) Inspect(ctx context.Context, uploads time.Duration) (found []s3.Finding, err error) {
	b, err := s.readSettings(ctx)
	switch {
	case errors.Is(err, blobs.ErrUnavailable) || ctx.Err() != nil:
		return nil, fmt.Errorf("inspect bucket %s: %w", s.config.Bucket, errors.Join(err, ctx.Err()))
	case Denied(err):
		return []s3.Finding{{Name: "unread", RulesUnread: true, Text: "the bucket's settings could not be read: " + Refusal(err) +
			", or check manually that the bucket has no versioning, retention policy or lifecycle rule that deletes objects"}}, nil
	case err != nil:
		return []s3.Finding{{Name: "unread", RulesUnread: true, Text: fmt.Sprintf("the bucket's settings could not be read: %v", err)}}, nil
	}
	update := "`gcloud storage buckets update gs://" + s.config.Bucket
	versionsExpire := slices.ContainsFunc(b.Lifecycle.Rule, func(r lifecycleRule) bool { return r.expiresVersions(s.config.prefix()) })
	if b.Versioning.Enabled && !versionsExpire && !s.replica.Load() {
		found = append(found, s3.Finding{
			Name: "versioning",
			Text: "the bucket has Object Versioning, so deleting objects frees no space. " +
				"Add a lifecycle rule that deletes noncurrent objects, or run " + update + " --no-versioning`",
		})
	}
	if kept := time.Duration(b.SoftDeletePolicy.Seconds) * time.Second; kept > defaultSoftDelete && !s.replica.Load() {
		found = append(found, s3.Finding{
			Name: "softdelete",
			Text: fmt.Sprintf("soft delete keeps and bills deleted layers and temporary objects for %d days. "+
				"To shorten that, run %s --soft-delete-duration=7d`", kept/day, update),
		})
	}
	if b.locksObjects() {
		found = append(found, s3.Finding{
			Name:  "objectlock",
			Grave: !b.Versioning.Enabled,
			Text: "the bucket has a retention policy or a default hold: " +
				"deleting objects frees no space, and without versioning the ownership marker cannot be updated, " +
				"which stops garbage collection and backups. Run " +
				update + " --clear-retention-period --no-default-event-based-hold`",
		})
	}
	for n, rule := range b.Lifecycle.Rule {
		if f, ok := s.checkRule(rule, uploads); ok {
			f.Text = fmt.Sprintf("lifecycle rule %d %s", n+1, f.Text)
			found = append(found, f)
		}
	}
	return found, nil
}

// IsPublic reports whether the first object under the root directory can be read without credentials. It is false if that is unknown.
func (s *Store) IsPublic(ctx context.Context) bool { return s.layers.IsPublic(ctx) }

// onlyNoncurrent reports whether the rule matches no live object.
func (r lifecycleRule) onlyNoncurrent() bool {
	c := r.Condition
	return (c.IsLive != nil && !*c.IsLive) || c.NumNewerVersions > 0 || c.DaysSinceNoncurrentTime != nil || c.NoncurrentTimeBefore != ""
}

// expiresVersions reports whether the rule deletes the noncurrent versions of all objects under root. A deleted layer has
// no newer version.
func (r lifecycleRule) expiresVersions(root string) bool {
	c := r.Condition
	covers := len(c.MatchesPrefix) == 0 || slices.ContainsFunc(c.MatchesPrefix, func(p string) bool { return strings.HasPrefix(root, p) })
	filtered := c.NumNewerVersions > 0 || len(c.MatchesSuffix) > 0 || c.MatchesPattern+c.SizeAboveBytes+c.SizeBelowBytes != ""
	return r.Action.Type == "Delete" && r.onlyNoncurrent() && covers && !filtered
}

// reach reports whether the rule can match layers, and whether it can match backups or the ownership marker.
func (r lifecycleRule) reach(root string) (layers, backups bool) {
	c := r.Condition
	if r.onlyNoncurrent() || c.DaysSinceCustomTime != nil || c.CustomTimeBefore != "" { // the registry sets no custom time
		return false, false
	}
	if len(c.MatchesSuffix) > 0 && !slices.ContainsFunc(c.MatchesSuffix, mayEndName) {
		return false, false
	}
	layers = len(c.MatchesPrefix) == 0
	for _, prefix := range c.MatchesPrefix {
		below, inside := strings.CutPrefix(prefix, root)
		first, _, _ := strings.Cut(below, "/")
		layers = layers || strings.HasPrefix(root, prefix) || (inside && blobs.MayMatchLayers(below))
		isAuxiliary := strings.HasPrefix(below, auxiliaryPrefix) || strings.HasPrefix(auxiliaryPrefix, below)
		backups = backups || (inside && (isAuxiliary || first+"/" == objectsPrefix))
	}
	return layers, backups
}

// mayEndName reports whether one of the registry's objects can have a suffix. It is false only for common extensions of other files.
func mayEndName(suffix string) bool {
	return !slices.Contains([]string{".log", ".txt", ".csv", ".bak", ".tmp", ".zip"}, path.Ext(suffix))
}

func (s *Store) checkRule(r lifecycleRule, uploads time.Duration) (s3.Finding, bool) {
	layers, backups := r.reach(s.config.prefix())
	switch action := r.Action.Type; {
	case action == "Delete" && layers:
		return s3.Finding{
			Name:  "expiration",
			Grave: true,
			Text: fmt.Sprintf("deletes live objects: layers that are in use will be LOST. "+
				"Remove it, or limit it with matchesPrefix to names outside of the registry's %q", s.config.prefix()),
		}, true
	case action == "Delete" && backups:
		return s3.Finding{
			Name:  "backups",
			Grave: true,
			Text: "deletes backups or the ownership marker while the registry still relies on them. " +
				"Remove the rule: backup.keep and backup.keepfor already limit backups",
		}, true
	case action == "AbortIncompleteMultipartUpload" && layers && time.Duration(r.Condition.Age)*day <= uploads:
		return s3.Finding{
			Name:  "uploads",
			Grave: true,
			Text: fmt.Sprintf("aborts uploads %d days after they began, but an upload may be idle for %v "+
				"(gc.uploads) and then resume: such pushes fail. Set the rule to 7 days, or remove it", r.Condition.Age, uploads),
		}, true
	case action == "SetStorageClass" && layers && !s.replica.Load() &&
		slices.Contains([]string{"NEARLINE", "COLDLINE", "ARCHIVE"}, r.Action.StorageClass):
		return s3.Finding{
			Name: "transition",
			Text: "moves layers to " + r.Action.StorageClass + ", where every read has a retrieval fee. " +
				"Remove the rule unless old images are rarely pulled",
		}, true
	}
	return s3.Finding{}, false
}
