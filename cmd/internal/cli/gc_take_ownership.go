package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newGCTakeOwnership(a *app) *cobra.Command {
	var d deleteFlags
	req := &adminv1.AdoptStoreRequest{}
	cmd := &cobra.Command{
		Use:     "take-ownership",
		Aliases: []string{"adopt"},
		Short:   "Take ownership of the object store, so that this cluster can delete from it",
		Long: "Only the cluster named in the store's ownership marker deletes from the store. A restored cluster serves pulls and\n" +
			"pushes without the marker but deletes nothing, so a restore cannot harm a running cluster. When the old cluster is\n" +
			"permanently gone, take ownership with --from. The old cluster then deletes nothing, even if it returns. Without\n" +
			"--from, a marker is created if the store has none, or moved to the location in storage.marker.\n" +
			"After `pontoon cluster recover`, the command needs no --from, and also starts the backups.\n\n" +
			"If layers that this cluster needs may have been deleted, the command checks them first. If some are missing, it\n" +
			"lists them and changes nothing. Use --accept-missing to mark them as lost and continue.\n\n" +
			"A node that uses a different store than the other nodes cannot take ownership. If no node has the original store\n" +
			"and its layers are permanently lost, use --new-store to continue with the current store.\n\n" +
			"If the cluster has a replica, --new-store and --accept-missing refill the store from the replica and take a new\n" +
			"backup. Pulls continue in the meantime. Only layers that the replica lacks are marked as lost.\n\n" +
			"Objects that the old cluster wrote are kept even after you delete their images here, because that cluster may still\n" +
			"need them. Once it is gone, use --delete-epoch with its epoch. This deletes the objects of that epoch that were\n" +
			"deleted here, and those that the old cluster received after the restore point. You cannot undo this.\n" +
			"The old cluster's backups and audit records then expire with this cluster's audit retention.",
		Example: "  pontoon gc take-ownership --from 5a0c1f1e2d3b4a59 --dry-run\n" +
			"  pontoon gc take-ownership --from 5a0c1f1e2d3b4a59 --yes\n" +
			"  pontoon gc take-ownership --delete-epoch 6f1c2b3a --yes       # later, when you need nothing from the old cluster",
		Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.takeOwnership(cmd, d, req)
		},
	}
	cmd.Flags().BoolVarP(&d.yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&d.dryRun, "dry-run", false, "show what would change, without changing anything")
	cmd.Flags().StringVar(&req.From, "from", "", "`ID` of the cluster that currently owns the store")
	cmd.Flags().BoolVar(&req.AcceptMissing, "accept-missing", false,
		"continue even if required layers are missing; copy them from the replica, or mark them as lost")
	cmd.Flags().BoolVar(&req.NewStore, "new-store", false,
		"replace a permanently lost store with the current one; refill it from the replica, or mark all layers as lost")
	cmd.Flags().StringArrayVar(&req.ForgetEpochs, "delete-epoch", nil,
		"delete the objects of this `EPOCH` that this cluster does not use; can be repeated")
	flagAlias(cmd, "forget-epoch", "delete-epoch")
	return cmd
}

func (a *app) takeOwnership(cmd *cobra.Command, d deleteFlags, req *adminv1.AdoptStoreRequest) error {
	req.DryRun = true
	preview, err := a.requestOwnership(cmd.Context(), req)
	if err != nil {
		return err
	}
	if d.dryRun {
		return a.show(preview, func(w io.Writer) { _, _ = io.WriteString(w, ownershipPreview(preview, req)) })
	}
	if !preview.GetNeedless() || preview.GetRefill() || len(req.GetForgetEpochs()) > 0 {
		if err := a.confirmDelete(cmd, d, ownershipPreview(preview, req)); err != nil {
			return err
		}
	}
	req.DryRun = false
	result, err := a.requestOwnership(cmd.Context(), req)
	if err != nil {
		return err
	}
	return a.show(result, func(w io.Writer) { writeOwnershipResult(w, result) })
}

// requestOwnership sends req and returns the result. It shows the progress of the check for missing layers.
func (a *app) requestOwnership(ctx context.Context, req *adminv1.AdoptStoreRequest) (*adminv1.Adoption, error) {
	var out *adminv1.Adoption
	p := a.startProgress()
	defer p.end()
	untimed := collectionService.withTimeout(noTimeout)
	err := stream(ctx, a, untimed, collectionClient.AdoptStore, req, func(m *adminv1.AdoptStoreResponse) error {
		if s := m.GetSearch(); s != nil {
			if a.wantsJSON() {
				return nil // the result includes the totals
			}
			return a.showVerifyMessage(p, s)
		}
		out = m.GetAdoption()
		return nil
	})
	return out, err
}

func ownershipPreview(preview *adminv1.Adoption, req *adminv1.AdoptStoreRequest) string {
	return render(func(w io.Writer) {
		printLine := func(format string, args ...any) { _, _ = fmt.Fprintf(w, format+"\n", args...) }
		switch b := preview.GetBefore(); {
		case preview.GetNeedless():
			printLine("This cluster already owns the store.")
		case b == nil:
			printLine("The store has no ownership marker. A marker will be created, and this cluster will then delete from the store.")
		case req.GetFrom() == "": // The request would have been rejected for another cluster's marker.
			printLine("The ownership marker names this cluster, or the cluster from which it was recovered. " +
				"It will be written again, and this cluster will then delete from the store.")
		default:
			printLine("Ownership will move from cluster %s (epoch %s, deletions have reached log index %d) to this cluster. "+
				"From then on, only this cluster deletes from the store.",
				b.GetCluster(), b.GetEpoch(), b.GetSweptThrough())
		}
		if preview.GetSearch() {
			printLine("Layers that this cluster needs may have been deleted, so they will be checked first.")
		}
		if preview.GetRefill() {
			printLine("Missing layers will be copied from the replica. Layers that the replica lacks will be marked as lost.")
		}
		for _, e := range req.GetForgetEpochs() {
			printLine("The next cycle will PERMANENTLY DELETE all objects of epoch %s that this cluster does not use. "+
				"The audit records and backups of that epoch, even those on hold, will expire with the audit retention.", e)
		}
	})
}

func writeOwnershipResult(w io.Writer, result *adminv1.Adoption) {
	if result.GetNeedless() {
		_, _ = fmt.Fprintln(w, "this cluster already owns the store")
	} else {
		_, _ = fmt.Fprintf(w, "took ownership: this cluster now deletes from the store; deletions have reached log index %d\n",
			result.GetAfter().GetSweptThrough())
	}
	if result.GetRefill() {
		_, _ = fmt.Fprintln(w, "refilling the store from the replica, and taking a new backup: see `pontoon storage status`")
	}
	if result.GetLost() > 0 {
		_, _ = fmt.Fprintf(w, "%d layers are missing and were marked lost: push them again\n", result.GetLost())
	}
	if result.GetRequest() > 0 {
		_, _ = fmt.Fprintln(w, "requested a cycle that deletes the objects of these epochs: see `pontoon gc status`")
	}
}
