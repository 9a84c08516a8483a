package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newImportStatus(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "status [STORE]", Short: "Show how many layers of an in-place import are verified, lost or migrated",
		Example: "  pontoon import status\n  pontoon import status old -o json",
		Args:    func(cmd *cobra.Command, args []string) error { return exactArgs(min(len(args), 1))(cmd, args) },
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.ListOldStoresRequest{Name: cmp.Or(args...)}
			res, err := callListing(cmd.Context(), a, oldStoreService, oldStoreClient.ListOldStores, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				if len(res.GetStores()) == 0 {
					verb.Say(w, "no store has been imported in place")
				}
				for i, s := range res.GetStores() {
					if i > 0 {
						verb.Say(w, "")
					}
					a.writeLegacyStore(w, s)
				}
			})
		},
	}
}

// getLegacyStore returns the state of a store that was imported in place. If brief is set, the node does not contact
// other nodes or list lost layers.
func (a *app) getLegacyStore(cmd *cobra.Command, name string, brief bool) (*adminv1.OldStore, error) {
	if name == "" {
		return nil, usageErrorf(cmd, "STORE is empty")
	}
	req := &adminv1.ListOldStoresRequest{Name: name, Brief: brief}
	send := callListing[oldStoreClient, adminv1.ListOldStoresRequest, adminv1.ListOldStoresResponse]
	if brief {
		send = call
	}
	res, err := send(cmd.Context(), a, oldStoreService, oldStoreClient.ListOldStores, req)
	if err != nil {
		return nil, err
	}
	if len(res.GetStores()) != 1 {
		return nil, fmt.Errorf("the node returned %d stores, expected %s", len(res.GetStores()), name)
	}
	return res.GetStores()[0], nil
}

func (a *app) decideLegacyStore(ctx context.Context, name, decision string) error {
	req := &adminv1.DecideOldStoreRequest{Name: name, Decision: decision}
	_, err := callListing(ctx, a, oldStoreService, oldStoreClient.DecideOldStore, req)
	return err
}

// showLegacyStore prints the current state of a store.
func (a *app) showLegacyStore(cmd *cobra.Command, name string) error {
	s, err := a.getLegacyStore(cmd, name, false)
	if err != nil {
		return err
	}
	return a.show(s, func(w io.Writer) { a.writeLegacyStore(w, s) })
}

func formatLayerCount(c *adminv1.LayerCount, noun string) string {
	return fmt.Sprintf("%s (%s)", verb.Count(c.GetLayers(), noun), units.Bytes(c.GetBytes()))
}

func (a *app) writeLegacyStore(w io.Writer, s *adminv1.OldStore) {
	verb.Say(w, "store       %s (%s), imported %s", s.GetName(), verb.Cell(s.GetPlaces()...), a.formatTime(s.GetAdopted()))
	verb.Say(w, "served      %s", formatLayerCount(s.GetServed(), "layer"))
	verb.Say(w, "unverified  %s", formatLayerCount(s.GetUnverified(), "layer"))
	verb.Say(w, "migrated    %s", formatLayerCount(s.GetSettled(), "layer"))
	verb.Say(w, "lost        %s", formatLayerCount(s.GetLost(), "layer"))
	verb.Say(w, "unused      %s", formatLayerCount(s.GetUnused(), "object"))
	verb.Say(w, "state       %s", legacyStoreState(s))
	verb.Warn(w, s.GetProblems())
	if len(s.GetFaults()) == 0 {
		return
	}
	var rows [][]string
	for _, f := range s.GetFaults() {
		rows = append(rows, []string{f.GetDigest(), units.Bytes(f.GetSize()), f.GetFault(), verb.Cell(f.GetRepositories()...)})
	}
	verb.Say(w, "")
	a.writeTable(w, "LOST\tSIZE\tFAULT\tREPOSITORIES", rows)
	if int64(len(rows)) < s.GetLost().GetLayers() {
		verb.Say(w, "`pontoon gc verify` lists all missing layers that images need.")
	}
	verb.Say(w, "These layers are reported as missing. Pushing a layer to any repository repairs it for all repositories.")
}

// legacyStoreState describes the state of a store and the next step.
func legacyStoreState(s *adminv1.OldStore) string {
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
		return fmt.Sprintf("in use: the old registry's garbage-collect could delete layers "+
			"until `pontoon import migrate %s` has copied them", s.GetName())
	case s.GetKeepReason() != "":
		return "still needed: " + s.GetKeepReason()
	case unused && s.GetNeededByBackup() != "":
		return fmt.Sprintf("no layer is served from it, but backup %s still needs it", s.GetNeededByBackup())
	case unused && s.GetGivenUp():
		return "decommissioned: no layer is served from it, and garbage collection deletes the unused objects"
	}
	const notInUse = "not in use: Pontoon reads nothing from it, but it may have images that were never imported"
	if s.GetGivenUp() { // nothing more can be imported
		return notInUse
	}
	// Other folders may belong to the cluster's own store.
	return fmt.Sprintf("%s. Before you delete its docker/ folder and its entry in the stores setting, look for them with "+
		"`pontoon import in-place %s --dry-run`, or for Harbor with `pontoon import harbor compare`", notInUse, s.GetName())
}
