package cli

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
)

func newStorageUndelete(a *app) *cobra.Command {
	var consent verb.Consent
	var primary bool
	cmd := &cobra.Command{
		Use: "undelete", Short: "Remove the delete markers from a versioned replica",
		Long: "In a bucket with versioning, " +
			"deleting an object only hides it behind a delete marker, even if it has an object lock. This\n" +
			"command removes the delete markers from all layers, " +
			"backups and ownership markers, so that `pontoon backup restore` finds\n" +
			"them again. It deletes no data, and can be repeated.\n\n" +
			"It reads the configuration file and needs no running node. It acts on the bucket of the replica section, or on that of the\n" +
			"storage section if there is no replica.",
		Example: "  pontoon storage undelete --dry-run\n  pontoon storage undelete", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			c, err := config.Load(a.configPath, a.process.Host)
			if err != nil {
				return err
			}
			section, store := "storage", c.Storage
			if c.Replica.Configured() && !primary {
				section, store = "replica", c.Replica.Storage
			}
			if store.IsBucket() && store.Driver != "s3" {
				return fmt.Errorf("%s.%s has no delete markers: restore soft-deleted objects with the tools of that cloud",
					section, store.Driver)
			}
			if !store.IsBucket() {
				return fmt.Errorf("the %s section names a directory, which has no delete markers: "+
					"configure the versioned bucket as storage.s3 or replica.s3", section)
			}
			bucket, err := s3.Open(cmd.Context(), store.S3.ForDriver())
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, bucket.Close()) }()
			return a.undelete(cmd, consent, bucket, store.Place())
		},
	}
	consent.Flags(cmd)
	cmd.Flags().BoolVar(&primary, "primary", false, "act on the bucket of the storage section, even if a replica is configured")
	return cmd
}

func (a *app) undelete(cmd *cobra.Command, consent verb.Consent, bucket *s3.Store, location string) error {
	ctx := cmd.Context()
	if err := bucket.Check(ctx); err != nil {
		return err
	}
	if !consent.Yes || consent.Dry {
		hidden, err := bucket.ListHidden(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", location, err)
		}
		preview := undeletion{location, true, hidden.Layers, hidden.Other, hidden.Bytes}
		if consent.Dry || hidden == (s3.Hidden{}) {
			return a.showUndeletion(preview)
		}
		if err := a.confirm(cmd, render(preview.write)); err != nil {
			return err
		}
	}
	hidden, err := bucket.Undelete(ctx)
	if err != nil {
		return fmt.Errorf("%s may be only partly undeleted, so fix the error and repeat the command: %w", location, err)
	}
	return a.showUndeletion(undeletion{location, false, hidden.Layers, hidden.Other, hidden.Bytes})
}

// undeletion is the output of `storage undelete`.
type undeletion struct {
	Location string `json:"location"`
	Preview  bool   `json:"preview"`
	Layers   int64  `json:"layers"`
	Other    int64  `json:"otherObjects"`
	Bytes    int64  `json:"bytes"`
}

func (a *app) showUndeletion(u undeletion) error {
	if a.wantsJSON() {
		return a.showJSON(u)
	}
	return a.showText(u.write)
}

func (u undeletion) write(w io.Writer) {
	if u.Layers+u.Other == 0 {
		verb.Say(w, "no object in %s is hidden by a delete marker", u.Location)
		return
	}
	action := "undeleted"
	if u.Preview {
		action = "would undelete"
	}
	verb.Say(w, "%s %s and %s (%s) in %s",
		action, verb.Count(u.Layers, "layer"), verb.Count(u.Other, "other object"), units.Bytes(u.Bytes), u.Location)
}
