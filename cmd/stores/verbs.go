package stores

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Program is what the verbs share with all others. All fields are required.
type Program struct {
	verb.Frame
	Dial func(context.Context) (adminv1connect.OldStoreServiceClient, error)
}

// Verbs builds those of `pontoon import` that are about adopted stores.
func Verbs(p Program) []*cobra.Command {
	return []*cobra.Command{p.status(), p.settle(), p.giveUp()}
}

func (p Program) list(ctx context.Context, req *adminv1.ListOldStoresRequest) (*adminv1.ListOldStoresResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, p.CallTime)
	defer cancel()
	c, err := p.Dial(ctx)
	if err != nil {
		return nil, err
	}
	return c.ListOldStores(ctx, req)
}

// one answers the store that an argument names.
func (p Program) one(cmd *cobra.Command, name string, brief bool) (*adminv1.OldStore, error) {
	if name == "" {
		return nil, p.Usage(cmd, "STORE is empty")
	}
	res, err := p.list(cmd.Context(), &adminv1.ListOldStoresRequest{Name: name, Brief: brief})
	if err != nil {
		return nil, err
	}
	if len(res.GetStores()) != 1 {
		return nil, fmt.Errorf("the node returned %d stores, expected %s", len(res.GetStores()), name)
	}
	return res.GetStores()[0], nil
}

func (p Program) decide(ctx context.Context, name, decision string) error {
	ctx, cancel := context.WithTimeout(ctx, p.CallTime)
	defer cancel()
	c, err := p.Dial(ctx)
	if err == nil {
		_, err = c.DecideOldStore(ctx, &adminv1.DecideOldStoreRequest{Name: name, Decision: decision})
	}
	return err
}

// show writes how a store is now.
func (p Program) show(cmd *cobra.Command, name string) error {
	s, err := p.one(cmd, name, false)
	if err != nil {
		return err
	}
	return p.Show(s, func(w io.Writer) { p.describe(w, s) })
}

func (p Program) status() *cobra.Command {
	return &cobra.Command{
		Use: "status [STORE]", Short: "Show how many layers of an in-place import are verified, lost or migrated",
		Example: "  pontoon import status\n  pontoon import status old -o json",
		Args:    func(cmd *cobra.Command, args []string) error { return p.Exactly(min(len(args), 1))(cmd, args) },
		RunE: func(cmd *cobra.Command, args []string) error {
			res, err := p.list(cmd.Context(), &adminv1.ListOldStoresRequest{Name: cmp.Or(args...)})
			if err != nil {
				return err
			}
			return p.Show(res, func(w io.Writer) {
				if len(res.GetStores()) == 0 {
					verb.Say(w, "no store has been imported in place")
				}
				for i, s := range res.GetStores() {
					if i > 0 {
						verb.Say(w, "")
					}
					p.describe(w, s)
				}
			})
		},
	}
}

func amount(c *adminv1.LayerCount, noun string) string {
	return fmt.Sprintf("%s (%s)", verb.Count(c.GetLayers(), noun), units.Bytes(c.GetBytes()))
}

func (p Program) describe(w io.Writer, s *adminv1.OldStore) {
	verb.Say(w, "store       %s (%s), imported %s", s.GetName(), verb.Cell(s.GetPlaces()...), p.When(s.GetAdopted()))
	verb.Say(w, "served      %s", amount(s.GetServed(), "layer"))
	verb.Say(w, "unverified  %s", amount(s.GetUnverified(), "layer"))
	verb.Say(w, "migrated    %s", amount(s.GetSettled(), "layer"))
	verb.Say(w, "lost        %s", amount(s.GetLost(), "layer"))
	verb.Say(w, "unused      %s", amount(s.GetUnused(), "object"))
	verb.Say(w, "state       %s", stateOf(s))
	verb.Warn(w, s.GetProblems())
	if len(s.GetFaults()) == 0 {
		return
	}
	var rows [][]string
	for _, f := range s.GetFaults() {
		rows = append(rows, []string{f.GetDigest(), units.Bytes(f.GetSize()), f.GetFault(), verb.Cell(f.GetRepositories()...)})
	}
	verb.Say(w, "")
	p.Columns(w, "LOST\tSIZE\tFAULT\tREPOSITORIES", rows)
	if int64(len(rows)) < s.GetLost().GetLayers() {
		verb.Say(w, "`pontoon gc verify` lists all missing layers that images need.")
	}
	verb.Say(w, "These layers are reported as missing. Pushing a layer to any repository repairs it for all repositories.")
}

// stateOf says how a store is, and what to do next.
func stateOf(s *adminv1.OldStore) string {
	served, unused := s.GetServed().GetLayers() > 0, s.GetUnused().GetLayers() > 0
	switch {
	case s.GetGone() && served:
		return "lost: its layers are being marked as lost"
	case s.GetGone():
		return "gone"
	case served && s.GetSettling():
		return "migrating: its layers are being copied to the cluster's own store"
	case served && s.GetGivenUp():
		return "decommissioned: layers are served from it, and garbage collection deletes the unused ones"
	case served:
		return fmt.Sprintf("in use: the old registry's garbage-collect could delete layers until `pontoon import migrate %s` has copied them", s.GetName())
	case unused && s.GetNeededByBackup() != "":
		return fmt.Sprintf("no layer is served from it, but backup %s still needs it", s.GetNeededByBackup())
	case unused && s.GetGivenUp():
		return "decommissioned: no layer is served from it, and garbage collection deletes the unused objects"
	}
	return "no longer needed: you can delete its docker/ folder and its entry in the stores setting" // the rest may be the cluster's own
}

func (p Program) settle() *cobra.Command {
	var consent verb.Consent
	var wait, stop bool
	cmd := &cobra.Command{
		Use: "migrate STORE", Aliases: []string{"settle"}, Short: "Copy the layers of an in-place import to the cluster's own store",
		Long: "Copy the layers of an in-place import to the cluster's own store, so that the old store is no longer needed. The leader copies\n" +
			"in the background while pulls and pushes continue, and a new leader resumes the work. The old store is not modified.\n\n" +
			"Buckets on the same endpoint use server-side copies, and directories on the same file system use hard links.\n" +
			"Otherwise the data passes through the leader, within the store's bandwidth limit.",
		Example: "  pontoon import migrate old --wait\n  pontoon import migrate old --stop", Args: p.Exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if stop && wait {
				return p.Usage(cmd, "--stop and --wait cannot be used together")
			}
			s, err := p.one(cmd, args[0], true)
			if err != nil {
				return err
			}
			decision, preview := "settle", fmt.Sprintf("would copy %s to the cluster's own store, "+
				"which needs that much free space unless hard links are used\n", amount(s.GetServed(), "layer"))
			if stop {
				decision, preview, consent.Yes = "stop", "would stop copying; layers already copied are kept\n", true
			}
			if yes, err := p.agreed(cmd, consent, s, preview); !yes {
				return err
			}
			if err := p.decide(cmd.Context(), args[0], decision); err != nil {
				return err
			}
			if wait {
				if err := p.await(cmd, args[0]); err != nil {
					return err
				}
			}
			return p.show(cmd, args[0])
		},
	}
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until no layer is served from the old store; copying continues if this command is interrupted")
	cmd.Flags().BoolVar(&stop, "stop", false, "stop copying after the current batch")
	consent.Flags(cmd)
	return cmd
}

const (
	// silentLooks is how many looks in a row may fail, as they do during an election.
	silentLooks = 60
	// tellEvery is after how many looks the progress is told, a second each.
	tellEvery = 10
)

// await tells on standard error how settling goes, until it is done.
func (p Program) await(cmd *cobra.Command, name string) error {
	for looks, silent := 1, 0; ; looks++ {
		tell := looks%tellEvery == 0
		s, err := p.one(cmd, name, !tell)
		switch {
		case err != nil && (connect.CodeOf(err) != connect.CodeUnavailable || silent == silentLooks):
			return fmt.Errorf("copying continues, see `pontoon import status`: %w", err)
		case err != nil:
			silent++
		case s.GetServed().GetLayers() == 0:
			return nil
		case !s.GetSettling():
			return fmt.Errorf("the migration was stopped with %s left", amount(s.GetServed(), "layer"))
		case tell:
			verb.Say(cmd.ErrOrStderr(), "still to copy: %s", amount(s.GetServed(), "layer"))
			verb.Warn(cmd.ErrOrStderr(), s.GetProblems())
			fallthrough
		default:
			silent = 0
		}
		if !pace.Sleep(cmd.Context(), time.Second) {
			return context.Cause(cmd.Context())
		}
	}
}

// agreed shows a preview, and says whether to go on.
func (p Program) agreed(cmd *cobra.Command, consent verb.Consent, s *adminv1.OldStore, preview string) (bool, error) {
	switch {
	case consent.Dry:
		return false, p.Show(s, func(w io.Writer) { _, _ = io.WriteString(w, preview) })
	case consent.Yes:
		return true, nil
	}
	err := p.Confirm(cmd, preview)
	return err == nil, err
}

func (p Program) giveUp() *cobra.Command {
	var consent verb.Consent
	var gone bool
	cmd := &cobra.Command{
		Use: "decommission STORE", Aliases: []string{"give-up"}, Short: "Decommission the old registry, so that garbage collection can delete imported objects",
		Long: "Declare that the old registry will never run again. Garbage collection then treats imported objects as the cluster's own, and deletes\n" +
			"unused ones after their deletion delay, once no backup needs them. It never deletes objects that were not imported.\n\n" +
			"This cannot be undone, and prevents further imports from the store. To delete the old files manually, you only need\n`pontoon import migrate`.",
		Example: "  pontoon import decommission old --dry-run\n  pontoon import decommission old --store-lost   # the bucket was deleted too early", Args: p.Exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := p.one(cmd, args[0], true)
			if err != nil {
				return err
			}
			decision, preview := "give-up", givingUp(s)
			if gone {
				decision, preview = "gone", fmt.Sprintf("would mark %s as lost: images that need them cannot be pulled until they are pushed again, "+
					"or imported again\n", amount(s.GetServed(), "layer"))
			}
			if yes, err := p.agreed(cmd, consent, s, preview); !yes {
				return err
			}
			if err := p.decide(cmd.Context(), args[0], decision); err != nil {
				return err
			}
			return p.show(cmd, args[0])
		},
	}
	cmd.Flags().BoolVar(&gone, "store-lost", false, "the store no longer exists: mark its layers as lost, so that pushes can repair them; nothing is deleted")
	verb.FlagAlias(cmd, "gone", "store-lost")
	consent.Flags(cmd)
	return cmd
}

func givingUp(s *adminv1.OldStore) string {
	var b strings.Builder
	verb.Say(&b, "would permanently decommission the registry in %s:", verb.Cell(s.GetPlaces()...))
	verb.Say(&b, "  - garbage collection deletes %s there after their deletion delay, once no backup needs them", amount(s.GetUnused(), "unused object"))
	verb.Say(&b, "  - %s are still served from there; each is deleted when no image needs it, or after it is migrated", amount(s.GetServed(), "layer"))
	verb.Say(&b, "  - the old registry, and any other cluster that imported this store in place, then lose these layers")
	verb.Say(&b, "  - objects that were not imported are kept: links, uploads, and layers that no imported image references")
	verb.Say(&b, "  - nothing more can be imported from this store")
	return b.String()
}
