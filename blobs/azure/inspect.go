package azure

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/pontoon-registry/pontoon/blobs/s3"
)

// Inspect returns the settings of the container and its account that conflict with a registry. uploads is how long an upload
// may be idle before it expires. Inspect returns blobs.ErrUnavailable if Azure does not respond.
//
// The Blob service does not show lifecycle rules or whether versioning is on, and shows soft delete only to account keys and
// management roles. Inspect therefore also looks for their effects on the first blobs.
func (s *Store) Inspect(ctx context.Context, uploads time.Duration) ([]s3.Finding, error) {
	var sample page
	settings, err := s.containerSettings(ctx)
	if err == nil {
		err = s.addAccountSettings(ctx, &settings)
	}
	if err == nil { // an account with a hierarchical namespace has no versions
		sample, err = s.listPage(ctx, pageRequest{limit: pageSize, include: container.ListBlobsInclude{
			Deleted: true, Versions: !settings.hierarchical, ImmutabilityPolicy: settings.versioned, LegalHold: settings.versioned,
		}})
	}
	if isNoResponse(err) {
		return nil, fmt.Errorf("inspect container %s: %w", s.config.Container, err)
	}
	var found []s3.Finding
	addIf := func(condition bool, name string, grave bool, text string) {
		if condition {
			found = append(found, s3.Finding{Name: name, Grave: grave, Text: text, RulesUnread: name == "unread"})
		}
	}
	sampled := func(match func(*container.BlobItem) bool) bool { return slices.ContainsFunc(sample.items, match) }
	addIf(err != nil, "unread", false, fmt.Sprintf("the container's settings could not be read: %v", err))
	addIf(uploads >= BlockLifetime, "uploads", true,
		fmt.Sprintf("Azure discards an upload 7 days after its last block, but an upload may be idle "+
			"for %v and then resume: such pushes fail. Set gc.uploads to less than 168h", uploads))
	// A policy that the container inherits from the account, or that is set on single blobs, shows only on the blobs.
	locked := settings.immutable || sampled(isImmutable)
	addIf(locked && !settings.versioned, "objectlock", true, "the container has an immutability policy or a legal hold, so layers "+
		"cannot be deleted and the ownership marker cannot be updated. Remove it, or use another container")
	addIf(locked && settings.versioned, "objectlock", true, "a version-level immutability policy or a legal hold applies, so layers "+
		"cannot be deleted. Remove it from the account, the container and the blobs, or use another container")
	addIf(settings.public, "public", false, "the container allows anonymous access, so layers and backups can be read without logging in. "+
		"Set its access level to private")
	addIf(settings.hierarchical, "hierarchical", false,
		"the storage account has a hierarchical namespace (Data Lake Storage), "+
			"so deleted layers leave empty directories that slow down listings. Use an account without it")
	addIf(sampled(isArchived), "transition", true,
		"some blobs are in the archive tier, where they cannot be read: pulls and restores fail. "+
			"Rehydrate them, and remove the lifecycle rule that archives them")
	addIf(sampled(expires), "expiration", true, "some blobs have an expiry time: layers that are in use will be LOST. Remove the expiry")
	primary := !s.replica.Load()
	versioned := settings.versioned || sampled(isVersion)
	addIf(primary && versioned && !locked, "versioning", false, "the storage account keeps blob versions, so deleting layers "+
		"frees no space unless a lifecycle rule deletes previous versions. Add such a rule, or disable versioning")
	addIf(primary && (settings.softDelete || sampled(isDeleted)), "softdelete", false,
		"the storage account has soft delete for blobs, "+
			"so deleted layers and temporary blobs are billed until its retention ends. Keep the retention short, or disable soft delete")
	return found, nil
}

func isArchived(b *container.BlobItem) bool {
	isCurrent := !isDeleted(b) && (!isVersion(b) || value(b.IsCurrentVersion))
	return isCurrent && value(value(b.Properties).AccessTier) == container.AccessTierArchive
}

func isImmutable(b *container.BlobItem) bool {
	properties := value(b.Properties)
	return value(properties.LegalHold) || value(properties.ImmutabilityPolicyExpiresOn).After(time.Now())
}

func expires(b *container.BlobItem) bool   { return value(b.Properties).ExpiresOn != nil }
func isVersion(b *container.BlobItem) bool { return value(b.VersionID) != "" }
func isDeleted(b *container.BlobItem) bool { return value(b.Deleted) }

// containerSettings holds the settings that the Blob service shows.
type containerSettings struct {
	immutable, versioned, public bool
	// The remaining settings belong to the account.
	hierarchical, softDelete bool
}

func (s *Store) containerSettings(ctx context.Context) (settings containerSettings, err error) {
	err = s.call(ctx, 0, func(ctx context.Context) error {
		out, err := s.client.Load().container.GetProperties(ctx, nil)
		settings = containerSettings{
			immutable: value(out.HasImmutabilityPolicy) || value(out.HasLegalHold),
			versioned: value(out.IsImmutableStorageWithVersioningEnabled), public: out.BlobPublicAccess != nil,
		}
		return err
	})
	return settings, err
}

// addAccountSettings adds the account's settings as far as the credentials may read them, which the recommended role does not
// guarantee. It fails only if Azure does not respond.
func (s *Store) addAccountSettings(ctx context.Context, settings *containerSettings) error {
	for _, read := range []func(context.Context) error{
		func(ctx context.Context) error {
			out, err := s.client.Load().service.GetAccountInfo(ctx, nil)
			settings.hierarchical = value(out.IsHierarchicalNamespaceEnabled)
			return err
		},
		func(ctx context.Context) error {
			out, err := s.client.Load().service.GetProperties(ctx, nil)
			settings.softDelete = value(value(out.DeleteRetentionPolicy).Enabled)
			return err
		},
	} {
		if err := s.call(ctx, 0, read); isNoResponse(err) {
			return err
		}
	}
	return nil
}
