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

// Finding is a bucket setting that conflicts with the way the registry uses the bucket.
type Finding struct {
	// Name is a stable identifier: versioning, objectlock, expiration, uploads, transition, backups, noncurrent or unread.
	Name string
	// Grave is true if the setting can cause the loss of layers, uploads or backups.
	Grave bool
	// Text describes the problem and how to fix it.
	Text string
	// RulesUnread is true if the problem is that the lifecycle rules could not be read.
	RulesUnread bool
}

// Inspect reads the bucket's settings and returns the problems that it finds. uploads is how long an upload may be idle
// before it expires. Settings that the server does not support are ignored. A setting that cannot be read or parsed is
// reported as a finding. Inspect returns blobs.ErrUnavailable if the server does not respond. With Config.Replica,
// versioning and object lock are no problems.
func (s *Store) Inspect(ctx context.Context, uploads time.Duration) ([]Finding, error) {
	in := &inspector{bucket: &s.bucket, uploadTTL: uploads}
	var all []Finding
	for _, check := range []struct {
		setting, action string
		inspect         func(context.Context) ([]Finding, error)
	}{
		{"versioning", "s3:GetBucketVersioning", in.checkVersioning},
		{"object lock", "s3:GetBucketObjectLockConfiguration", in.checkObjectLock},
		{"lifecycle rules", "s3:GetLifecycleConfiguration", in.checkLifecycle},
	} {
		found, err := check.inspect(ctx)
		unread := Finding{Name: "unread", RulesUnread: check.setting == "lifecycle rules"}
		switch {
		case err == nil || isSettingAbsent(err):
			all = append(all, found...)
			continue
		case errors.Is(err, blobs.ErrUnavailable) || ctx.Err() != nil:
			return nil, fmt.Errorf("inspect bucket %s: %s: %w", s.config.Bucket, check.setting, err)
		case hasStatus(err, http.StatusForbidden):
			unread.Text = fmt.Sprintf("the bucket's %s could not be read (access denied): allow %s", check.setting, check.action)
			if !s.replica.Load() {
				unread.Text += ", or check manually that the bucket is not versioned and does not expire objects or uploads"
			}
		default:
			unread.Text = fmt.Sprintf("the bucket's %s could not be read: %v", check.setting, err)
		}
		all = append(all, unread)
	}
	return slices.DeleteFunc(all, func(f Finding) bool {
		return (f.Name == "versioning" && (in.versionsExpire || s.replica.Load())) || (f.Name == "objectlock" && s.replica.Load())
	}), nil
}

// IsPublic reports whether the first object under the root directory can be read without credentials. It is false if that is unknown.
// It is not a part of Inspect, which runs periodically, because the owner of a bucket may alert on anonymous requests.
func (s *Store) IsPublic(ctx context.Context) (public bool) {
	_ = s.call(ctx, 0, func(ctx context.Context) error { // Check and Try report errors.
		page, err := s.client.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: &s.config.Bucket, Prefix: &s.prefix, MaxKeys: aws.Int32(1)})
		if err != nil || len(page.Contents) == 0 {
			return err
		}
		transport, err := newTransport(s.config) // without Config.Authorize
		if err != nil {
			return err
		}
		defer transport.CloseIdleConnections()
		anonymous := &http.Client{Transport: transport, CheckRedirect: rejectRedirect}
		unsigned := func(o *s3.Options) { o.Credentials, o.HTTPClient = nil, anonymous }
		_, err = s.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &s.config.Bucket, Key: page.Contents[0].Key}, unsigned, noRetries)
		public = err == nil
		return nil
	})
	return public
}

// isSettingAbsent reports whether err means that the setting is not configured or not supported.
func isSettingAbsent(err error) bool {
	code, status := codeOf(err)
	absentCodes := []string{
		"NoSuchLifecycleConfiguration", "ObjectLockConfigurationNotFoundError",
		"NotImplemented", "MethodNotAllowed", "UnsupportedOperation", "XNotImplemented",
	}
	return slices.Contains(absentCodes, code) || status == http.StatusNotImplemented || status == http.StatusMethodNotAllowed ||
		(status == http.StatusNotFound && errorHints[code] == "")
}

// inspector checks the settings of a bucket.
type inspector struct {
	*bucket
	// uploadTTL is how long an upload may be idle.
	uploadTTL time.Duration
	// versionsExpire is set if a lifecycle rule expires the old versions of all objects that the registry deletes.
	versionsExpire bool
}

func (in *inspector) checkVersioning(ctx context.Context) (found []Finding, err error) {
	err = in.call(ctx, 0, func(ctx context.Context) error {
		out, err := in.client.GetBucketVersioning(ctx, &s3.GetBucketVersioningInput{Bucket: &in.config.Bucket})
		if err != nil {
			return err
		}
		switch out.Status {
		case types.BucketVersioningStatusEnabled:
			found = []Finding{{
				Name: "versioning",
				Text: "the bucket has versioning enabled, so deleting objects frees no space. " +
					"Suspend versioning, or add a lifecycle rule with NoncurrentVersionExpiration and ExpiredObjectDeleteMarker",
			}}
		case types.BucketVersioningStatusSuspended:
			found = []Finding{{
				Name: "versioning",
				Text: "the bucket had versioning enabled in the past, so deleting objects from that time frees no space. " +
					"Add a lifecycle rule with NoncurrentVersionExpiration and ExpiredObjectDeleteMarker",
			}}
		}
		return nil
	})
	return found, err
}

func (in *inspector) checkObjectLock(ctx context.Context) (found []Finding, err error) {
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
			text = fmt.Sprintf("the bucket locks every object (%s, %d days, %d years): "+
				"deleting an object frees no space during that time. "+
				"Remove the default retention, or use a bucket without object lock", r.Mode, aws.ToInt32(r.Days), aws.ToInt32(r.Years))
		}
		found = []Finding{{Name: "objectlock", Text: text}}
		return nil
	})
	return found, err
}

func (in *inspector) checkLifecycle(ctx context.Context) (found []Finding, err error) {
	err = in.call(ctx, 0, func(ctx context.Context) error {
		out, err := in.client.GetBucketLifecycleConfiguration(ctx, &s3.GetBucketLifecycleConfigurationInput{Bucket: &in.config.Bucket})
		if err != nil {
			return err
		}
		for _, rule := range out.Rules {
			found = append(found, in.checkRule(rule)...)
			in.versionsExpire = in.versionsExpire || in.expiresVersions(rule)
		}
		return nil
	})
	return found, err
}

// expiresVersions reports whether rule removes the noncurrent versions of all of the registry's objects. Each object has
// only one version, so the rule must not retain any.
func (in *inspector) expiresVersions(rule types.LifecycleRule) bool {
	prefix, tagged := ruleScope(rule)
	f, expiry := rule.Filter, rule.NoncurrentVersionExpiration
	filtered := tagged || (f != nil && (f.And != nil || f.ObjectSizeLessThan != nil || f.ObjectSizeGreaterThan != nil))
	return rule.Status == types.ExpirationStatusEnabled && !filtered && strings.HasPrefix(in.prefix, prefix) &&
		expiry != nil && aws.ToInt32(expiry.NewerNoncurrentVersions) == 0
}

// checkRule returns findings if a lifecycle rule expires or archives the registry's objects, or aborts uploads that may
// still be resumed. The rule counts from the start of an upload and the registry from its last activity, so the rule must
// allow strictly more than uploadTTL.
func (in *inspector) checkRule(rule types.LifecycleRule) (found []Finding) {
	prefix, tagged := ruleScope(rule)
	if rule.Status != types.ExpirationStatusEnabled || !prefixesOverlap(prefix, in.prefix) {
		return nil
	}
	name := fmt.Sprintf("lifecycle rule %q (prefix %q)", aws.ToString(rule.ID), prefix)
	addGrave := func(finding, format string, args ...any) {
		found = append(found, Finding{Name: finding, Grave: true, Text: name + " " + fmt.Sprintf(format, args...)})
	}
	if in.replica.Load() && !tagged && rule.NoncurrentVersionExpiration != nil && in.mayBeLayers(prefix) {
		found = append(found, Finding{
			Name: "noncurrent",
			Text: name + " deletes noncurrent versions, so a delete marker destroys a layer that is not " +
				"locked. Remove the rule: the registry deletes old versions from the replica itself",
		})
	}
	expires := !tagged && rule.Expiration != nil && (rule.Expiration.Days != nil || rule.Expiration.Date != nil)
	archive := archiveClass(rule)
	if !in.mayBeLayers(prefix) {
		mayBeBackups := !tagged && prefixesOverlap(prefix, in.prefix+auxiliaryPrefix)
		if mayBeBackups && archive != "" {
			addGrave("transition", "moves backups to %s, where they cannot be read at once: restores fail. Remove the transition", archive)
		}
		if mayBeBackups && expires {
			addGrave("backups", "deletes backups by age while the registry still relies on them: "+
				"a restore may find them missing or incomplete. "+
				"Remove the rule: backup.keep and backup.keepfor already limit backups")
		}
		mayBeMarkers := prefixesOverlap(prefix, in.prefix+objectsPrefix)
		if mayBeMarkers && !tagged && (expires || archive != "") {
			addGrave("backups", "deletes or archives the ownership marker, which stops garbage collection. Remove the rule")
		}
		return found
	}
	if a := rule.AbortIncompleteMultipartUpload; a != nil { // applies to the whole prefix, because uploads have no tags
		if days := aws.ToInt32(a.DaysAfterInitiation); time.Duration(days)*24*time.Hour <= in.uploadTTL {
			addGrave("uploads", "aborts uploads %d days after they began, "+
				"but an upload may be idle for %v (gc.uploads) and then resume: such pushes fail. "+
				"Set the rule to 7 days, or remove it: the registry aborts expired uploads itself", days, in.uploadTTL)
		}
	}
	if tagged {
		return found // the registry does not tag its objects
	}
	if expires {
		addGrave("expiration", "deletes objects by age: layers that are in use will be LOST. "+
			"Remove it, or limit it to a prefix outside of the registry's %q", in.prefix)
	}
	if archive != "" {
		addGrave("transition", "moves objects to %s, where they cannot be read at once: pulls fail. Remove the transition", archive)
	}
	return found
}

func prefixesOverlap(a, b string) bool { return strings.HasPrefix(a, b) || strings.HasPrefix(b, a) }

// archiveClass returns the first storage class of a rule's transitions whose objects must be restored before a read, or "". Besides
// Amazon's DEEP_ARCHIVE, it recognizes Tencent's ARCHIVE, and Alibaba's Archive and ColdArchive.
func archiveClass(rule types.LifecycleRule) types.TransitionStorageClass {
	for _, t := range rule.Transitions {
		if c := t.StorageClass; c == types.TransitionStorageClassGlacier || strings.HasSuffix(strings.ToUpper(string(c)), "ARCHIVE") {
			return c
		}
	}
	return ""
}

// auxiliaryPrefix starts the names of the objects that are stored next to the layers: backups and the ownership marker.
const auxiliaryPrefix = "pontoon-"

// mayBeLayers reports whether a rule's prefix can match layers.
func (in *inspector) mayBeLayers(prefix string) bool {
	return len(prefix) <= len(in.prefix) || blobs.MayMatchLayers(strings.TrimPrefix(prefix, in.prefix))
}

// ruleScope returns the prefix that rule applies to, and whether it matches only tagged objects.
func ruleScope(rule types.LifecycleRule) (prefix string, tagged bool) {
	prefix = aws.ToString(rule.Prefix) //nolint:staticcheck // legacy rules use this field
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
