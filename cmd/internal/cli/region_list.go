package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const regionWaitUsage = "wait at most this long until every added store is filled and usable, and all removals have finished"

func newRegionList(a *app) *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "list", Short: "List the regional stores, and the layers that they lack",
		Long: "List the store of each region. Its state is one of:\n\n" +
			"  not added   only configured; see `pontoon region add --help`\n" +
			"  filling     in use, and receiving the layers, backups and audit records from before it was added\n" +
			"  filled      in use, and receiving new layers\n" +
			"  draining    being removed\n" +
			"  lost        declared lost, and refilled when an empty store replaces it, or after `pontoon region add`\n" +
			"  UNUSABLE    the responding node cannot read it or cannot write to it",
		Example: "  pontoon region list\n  pontoon region list --wait 1h", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error { return a.showRegions(cmd.Context(), wait, false) },
	}
	cmd.Flags().Var(newDurationFlag(&wait, 0), "wait", regionWaitUsage)
	return cmd
}

// showRegions prints the stores. With a timeout, it first waits until they are settled. failIfLost makes lost layers an error.
func (a *app) showRegions(ctx context.Context, timeout time.Duration, failIfLost bool) error {
	req := &adminv1.ListRegionsRequest{CountLost: timeout == 0 && a.wantsJSON()} // JSON always has the count.
	for deadline := time.After(timeout); ; {
		regions := regionService
		if req.GetCountLost() {
			regions = regions.withTimeout(bulkTimeout)
		}
		res, err := call(ctx, a, regions, regionClient.ListRegions, req)
		retry := timeout > 0 && connect.CodeOf(err) == connect.CodeUnavailable // An election must not end the wait.
		if err != nil && !retry {
			return err
		}
		text := func(w io.Writer) { a.writeRegions(w, res, req.GetCountLost()) }
		settled := err == nil && !slices.ContainsFunc(res.GetStores(), isUnsettled)
		if settled && timeout > 0 && !req.GetCountLost() { // Counting reads all layer rows, so a wait does it only at its end.
			req.CountLost = true
			continue
		}
		if settled && failIfLost && res.GetLostLayers() > 0 {
			err := fmt.Errorf("the stores are filled, but no store has an intact copy of %s: if you have replaced a store, "+
				"do NOT delete it: declare the new store lost, configure the old one, and add it again. `pontoon status` names the images",
				units.Count(res.GetLostLayers(), "layer"))
			return errors.Join(a.show(res, text), &exitError{exitConflict, err})
		}
		if settled || timeout == 0 {
			return a.show(res, text)
		}
		req.CountLost = false
		select {
		case <-time.After(replicaPollInterval):
		case <-deadline:
			if err != nil {
				return err
			}
			return errors.Join(a.show(res, text), connect.NewError(connect.CodeDeadlineExceeded,
				fmt.Errorf("not every store is filled and usable after %v: wait again, "+
					"or check `pontoon status` for unusable stores and stopped nodes", timeout)))
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func isUnsettled(s *adminv1.RegionStore) bool {
	state := words.RegionState(s)
	return state != "filled" && state != "not added"
}

func (a *app) writeRegions(w io.Writer, res *adminv1.ListRegionsResponse, countedLost bool) {
	if len(res.GetStores()) == 0 {
		verb.Say(w, "all nodes share one store; for a store in each region, see `pontoon region add --help`")
		return
	}
	var rows [][]string
	for _, s := range res.GetStores() {
		nodes := verb.Cell(s.GetNodes()...)
		rows = append(rows, []string{s.GetRegion(), words.RegionState(s), words.RegionPending(s), nodes, s.GetLocation()})
	}
	a.writeTable(w, "REGION\tSTATE\tPENDING\tNODES\tLOCATION", rows)
	verb.Say(w, "%s", words.RegionCopies(res))
	if !countedLost {
		verb.Say(w, "lost layers are not counted here: `pontoon status` names their images")
	}
	for _, s := range res.GetStores() {
		if s.GetProblem() != "" {
			verb.Say(w, "problem: %s: %s", s.GetRegion(), s.GetProblem())
		}
	}
}
