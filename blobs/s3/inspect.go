package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Finding is something about the bucket's settings that stands against what a registry does with it.
type Finding struct {
	// Name is short and never changes: versioning, objectlock, expiration, uploads, transition, backups, unread.
	Name string
	// Grave: layers, uploads or backups that are needed may be lost.
	Grave bool
	// Text says what it is and what to do.
	Text string
}

// Inspect reads the bucket's settings, and changes nothing. uploads is how long an upload may rest before it
// expires. A server that knows no such settings has nothing to find; one that refuses to show them is a finding, and so
// is one whose answer nobody understands. blobs.ErrUnavailable: nobody answered.
func (s *Store) Inspect(ctx context.Context, uploads time.Duration) ([]Finding, error) {
	in := &inspector{bucket: &s.bucket, uploads: uploads}
	var all []Finding
	for _, look := range []struct {
		setting, action string
		at              func(context.Context) ([]Finding, error)
	}{
		{"versioning", "s3:GetBucketVersioning", in.versioning},
		{"object lock", "s3:GetBucketObjectLockConfiguration", in.lock},
		{"lifecycle rules", "s3:GetLifecycleConfiguration", in.rules},
	} {
		found, err := look.at(ctx)
		switch {
		case err == nil || unset(err):
			all = append(all, found...)
		case errors.Is(err, blobs.ErrUnavailable) || ctx.Err() != nil:
			return nil, fmt.Errorf("inspect bucket %s: %s: %w", s.config.Bucket, look.setting, err)
		case hasStatus(err, http.StatusForbidden):
			all = append(all, Finding{Name: "unread", Text: fmt.Sprintf("the bucket's %s could not be read (access denied): allow %s, or check manually that "+
				"the bucket is not versioned and does not expire objects or uploads", look.setting, look.action)})
		default:
			all = append(all, Finding{Name: "unread", Text: fmt.Sprintf("the bucket's %s could not be read: %v", look.setting, err)})
		}
	}
	return slices.DeleteFunc(all, func(f Finding) bool { return f.Name == "versioning" && in.versionsExpire }), nil
}

// unset says that the bucket has no such setting, or the server knows none.
func unset(err error) bool {
	code, status := codeOf(err)
	return slices.Contains([]string{"NoSuchLifecycleConfiguration", "ObjectLockConfigurationNotFoundError", "NotImplemented", "MethodNotAllowed",
		"UnsupportedOperation", "XNotImplemented"}, code) || status == http.StatusNotImplemented || status == http.StatusMethodNotAllowed ||
		status == http.StatusNotFound && refusals[code] == ""
}

// inspector reads one setting of a bucket after the other.
type inspector struct {
	*bucket
	// uploads is how long an upload may rest.
	uploads time.Duration
	// versionsExpire is set by rules: one of them frees the space of all that the registry deletes.
	versionsExpire bool
}

func (in *inspector) versioning(ctx context.Context) (found []Finding, err error) {
	err = in.call(ctx, 0, func(ctx context.Context) error {
		out, err := in.client.GetBucketVersioning(ctx, &s3.GetBucketVersioningInput{Bucket: &in.config.Bucket})
		if err != nil {
			return err
		}
		switch out.Status {
		case types.BucketVersioningStatusEnabled:
			found = []Finding{{Name: "versioning", Text: "the bucket has versioning enabled, so deleting objects frees no space. Suspend versioning, or add a " +
				"lifecycle rule with NoncurrentVersionExpiration and ExpiredObjectDeleteMarker"}}
		case types.BucketVersioningStatusSuspended:
			found = []Finding{{Name: "versioning", Text: "the bucket had versioning enabled in the past, so deleting objects from that time frees no space. Add " +
				"a lifecycle rule with NoncurrentVersionExpiration and ExpiredObjectDeleteMarker"}}
		}
		return nil
	})
	return found, err
}

func (in *inspector) lock(ctx context.Context) (found []Finding, err error) {
	err = in.call(ctx, 0, func(ctx context.Context) error {
		out, err := in.client.GetObjectLockConfiguration(ctx, &s3.GetObjectLockConfigurationInput{Bucket: &in.config.Bucket})
		if err != nil {
			return err
		}
		lock := out.ObjectLockConfiguration
		if lock == nil || lock.ObjectLockEnabled != types.ObjectLockEnabledEnabled {
			return nil
		}
		text := "the bucket has object lock: locked objects use space until their retention ends. Use a bucket without object lock"
		if lock.Rule != nil && lock.Rule.DefaultRetention != nil {
			r := lock.Rule.DefaultRetention
			text = fmt.Sprintf("the bucket locks every object (%s, %d days, %d years): deleting an object frees no space during that time. Remove the default "+
				"retention, or use a bucket without object lock", r.Mode, aws.ToInt32(r.Days), aws.ToInt32(r.Years))
		}
		found = []Finding{{Name: "objectlock", Text: text}}
		return nil
	})
	return found, err
}

func (in *inspector) rules(ctx context.Context) (found []Finding, err error) {
	err = in.call(ctx, 0, func(ctx context.Context) error {
		out, err := in.client.GetBucketLifecycleConfiguration(ctx, &s3.GetBucketLifecycleConfigurationInput{Bucket: &in.config.Bucket})
		if err != nil {
			return err
		}
		for _, rule := range out.Rules {
			found = append(found, in.judgeRule(rule)...)
			in.versionsExpire = in.versionsExpire || in.expiresVersions(rule)
		}
		return nil
	})
	return found, err
}

// expiresVersions says whether a rule removes the hidden versions of all our objects. Each has one, so it must keep none.
func (in *inspector) expiresVersions(rule types.LifecycleRule) bool {
	prefix, tagged := scope(rule)
	f, expiry := rule.Filter, rule.NoncurrentVersionExpiration
	some := tagged || f != nil && (f.And != nil || f.ObjectSizeLessThan != nil || f.ObjectSizeGreaterThan != nil)
	return rule.Status == types.ExpirationStatusEnabled && !some && strings.HasPrefix(in.prefix, prefix) &&
		expiry != nil && aws.ToInt32(expiry.NewerNoncurrentVersions) == 0
}

// judgeRule says what a lifecycle rule does to us: objects that it expires or moves out of reach, and uploads that it
// aborts while somebody may go on with them. An upload lives from its last step on, so one that is aborted as long after
// its beginning as it may rest is aborted under a client that rested once.
func (in *inspector) judgeRule(rule types.LifecycleRule) (found []Finding) {
	prefix, tagged := scope(rule)
	overlaps := strings.HasPrefix(prefix, in.prefix) || strings.HasPrefix(in.prefix, prefix)
	if rule.Status != types.ExpirationStatusEnabled || !overlaps {
		return nil
	}
	name := fmt.Sprintf("lifecycle rule %q (prefix %q)", aws.ToString(rule.ID), prefix)
	grave := func(finding, format string, args ...any) {
		found = append(found, Finding{Name: finding, Grave: true, Text: name + " " + fmt.Sprintf(format, args...)})
	}
	expires := !tagged && rule.Expiration != nil && (rule.Expiration.Days != nil || rule.Expiration.Date != nil)
	if below := strings.TrimPrefix(prefix, in.prefix); !in.mayBeLayers(prefix) {
		if expires && strings.HasPrefix(below, smallObjects) {
			grave("backups", "deletes backups by age while the registry still relies on them: a restore may find them missing or incomplete. Remove the rule: "+
				"backup.keep and backup.keepfor already limit backups")
		}
		return found
	}
	if a := rule.AbortIncompleteMultipartUpload; a != nil { // of the whole prefix: uploads have no tags
		if days := aws.ToInt32(a.DaysAfterInitiation); time.Duration(days)*24*time.Hour <= in.uploads {
			grave("uploads", "aborts uploads %d days after they began, but an upload may be idle for %v (gc.uploads) and then resume: such pushes fail. Set the "+
				"rule to 7 days, or remove it: the registry aborts expired uploads itself", days, in.uploads)
		}
	}
	if tagged {
		return found // our objects have no tags
	}
	if expires {
		grave("expiration", "deletes objects by age: layers that are in use will be LOST. "+
			"Remove it, or limit it to a prefix outside of the registry's %q", in.prefix)
	}
	for _, t := range rule.Transitions {
		if c := t.StorageClass; c == types.TransitionStorageClassGlacier || c == types.TransitionStorageClassDeepArchive {
			grave("transition", "moves objects to %s, where they cannot be read at once: pulls fail. Remove the transition", c)
		}
	}
	return found
}

// smallObjects is how the names begin of what lies beside the layers: backups, and the owner mark.
const smallObjects = "pontoon-"

// mayBeLayers says whether layers can lie under a rule's prefix: their keys begin with an epoch, of lowercase letters and digits.
func (in *inspector) mayBeLayers(prefix string) bool {
	epoch, _, _ := strings.Cut(strings.TrimPrefix(prefix, in.prefix), "/")
	return len(prefix) <= len(in.prefix) || strings.Trim(epoch, "abcdefghijklmnopqrstuvwxyz0123456789") == ""
}

// scope is the prefix that a rule is for, and whether only objects with a tag match it.
func scope(rule types.LifecycleRule) (prefix string, tagged bool) {
	prefix = aws.ToString(rule.Prefix) //nolint:staticcheck // old rules have it here
	f := rule.Filter
	if f == nil {
		return prefix, false
	}
	if f.And != nil {
		return aws.ToString(f.And.Prefix), len(f.And.Tags) > 0
	}
	if f.Prefix != nil {
		prefix = *f.Prefix
	}
	return prefix, f.Tag != nil
}
