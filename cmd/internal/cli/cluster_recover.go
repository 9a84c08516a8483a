package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/cmd/verb"
)

func newClusterRecover(a *app) *cobra.Command {
	var yes, takeOwnership, keepSecrets bool
	cmd := &cobra.Command{
		Use: "recover", Short: "Recover from a permanent loss of quorum, using the local node",
		Long: "Use this command only if a majority of the voters and their disks are permanently lost. If you can restart enough\n" +
			"voters, do that instead: it loses no data.\n\n" +
			"1. Stop all remaining nodes. Make sure that the lost nodes never start again with their old data.\n" +
			"2. Run this command without --yes on each remaining node. It prints the node's log position and changes nothing.\n" +
			"3. Choose the node with the highest last term. If terms are equal, choose the highest last index.\n" +
			"4. On that node only, run this command with --yes, and start the node. It is now the only voter.\n" +
			"   Newer backups are replayed. Its log is committed, including unacknowledged writes that the backups do not overwrite.\n" +
			"   Other changes are lost. If the stores show that these include a revocation, the command requires --keep-secrets.\n" +
			"5. Empty the data directories of all other nodes and start them. They join as new nodes.\n" +
			"6. Unless this is a drill, run `pontoon gc take-ownership` and `pontoon cluster resume`. Until then, the cluster serves\n" +
			"   pulls and pushes, but deletes and sends nothing, except for ACME orders and audit records.\n" +
			"   --take-ownership in step 4 replaces this step.\n\n" +
			"Recovery increases the cluster's incarnation number, so an old member that returns is rejected.\n" +
			"Until an upgrade is finalized, any lost change may be a revocation, and requires --keep-secrets.",
		Example: "  pontoon cluster recover            # show the log position\n  pontoon cluster recover --yes      # on the chosen node",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := config.Load(a.configPath, a.process.Host)
			if err != nil {
				return err
			}
			return a.recoverCluster(cmd.Context(), c.Config, yes, takeOwnership, keepSecrets)
		},
	}
	a.addIdentityFlag(cmd)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "recover the cluster; without this flag, only show the log position")
	cmd.Flags().BoolVar(&takeOwnership, "take-ownership", false,
		"take over all stores and run all jobs when the node starts; never use this in a drill")
	cmd.Flags().BoolVar(&keepSecrets, "keep-secrets", false, keepSecretsUsage)
	return cmd
}

const keepSecretsUsage = "continue even if a revocation is lost, so that revoked credentials work again"

// checkLosses warns of the changes that the heads show and the node lacks. A revocation is an error, unless keepSecrets is set.
func (a *app) checkLosses(r *cluster.Recovery, heads outdated.Progress, keepSecrets bool) error {
	system, err := r.System()
	if err != nil {
		return err
	}
	clock, err := r.Clock(heads.IsRevocation)
	if err != nil {
		return err
	}
	end := backup.Position{Incarnation: system.GetIncarnation(), Index: clock.GetIndex(), WallTime: clock.GetWallTime()}
	if problem := heads.DescribeLaterChanges("this node's history", end); problem != "" {
		_, _ = fmt.Fprintf(a.err, "warning: %s\n", problem)
	}
	known, possible := heads.MissingRevocation(system, end, clock.GetRevokedWallTime())
	problem := fmt.Sprintf("this node lacks a change of access at %s, so revoked credentials work again after a recovery",
		formatWallTime(known))
	if known == 0 {
		problem = "this node lacks changes that may include revocations, so revoked credentials may work again after a recovery"
	}
	if known == 0 && possible == 0 {
		verb.Warn(a.err, outdated.RevocationWarnings(system))
		return nil
	}
	if !keepSecrets {
		err := fmt.Errorf("the cluster was not recovered: %s. Add --keep-secrets, and repeat recent revocations. To revoke all "+
			"secrets instead, move the data directory aside and run `pontoon backup restore latest --revoke-secrets`", problem)
		return &exitError{exitConflict, err}
	}
	_, err = fmt.Fprintf(a.err, "warning: %s: repeat recent revocations\n", problem)
	return err
}

func (a *app) recoverCluster(ctx context.Context, c *config.Config, yes, takeOwnership, keepSecrets bool) (err error) {
	r, err := cluster.OpenRecovery(c.Cluster.DataDir)
	if errors.Is(err, syscall.EWOULDBLOCK) { // a running node holds the lock of the data directory
		err = fmt.Errorf("stop the node first: %w", err)
	}
	if err != nil {
		return &exitError{exitConflict, err}
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	before, replayed := r.Standing, r.Standing
	r.KeepVersion = true // The leader finalizes, because the upgrade check needs the applied log and the node's users.
	r.TakeOwnership = takeOwnership
	if yes {
		heads := a.readHeads(ctx, c, r.ClusterID)
		if err := a.replayBackups(ctx, c, r); err != nil {
			return err
		}
		if err := a.checkLosses(r, heads, keepSecrets); err != nil {
			return err
		}
		replayed = r.Standing
		if err := r.Recover(time.Now()); err != nil {
			return err
		}
	}
	if r.Finalized {
		_, _ = fmt.Fprintf(a.err, "finalized the upgrade to command version %d: older releases can no longer run\n", cluster.CommandVersion)
	}
	if yes {
		defer func() { err = errors.Join(err, a.writeStepsAfterRecovery(c, r)) }()
	}
	if a.wantsJSON() {
		return a.showJSON(struct {
			Node        string   `json:"node"`
			Cluster     string   `json:"cluster"`
			Incarnation uint64   `json:"incarnation"`
			LastTerm    uint64   `json:"lastTerm"`
			LastIndex   uint64   `json:"lastIndex"`
			Applied     uint64   `json:"applied"`
			Voters      []string `json:"voters"`
			Recovered   bool     `json:"recovered"`
		}{r.NodeID, r.ClusterID, r.Incarnation, r.LastTerm, r.LastIndex, r.Applied, r.Voters, yes})
	}
	writeLogPosition(a.out, before)
	if !yes {
		_, err = fmt.Fprint(a.out, "\nNothing was changed. "+
			"Choose the remaining node with the highest last term, or if terms are equal, with the highest\n"+
			"last index. Run `pontoon cluster recover --yes` on that node only. See --help for details.\n")
		return err
	}
	if replayed.Applied > before.Applied {
		_, _ = fmt.Fprintf(a.out, "\nReplayed the backups up to entry %d.\n", replayed.Applied)
	}
	_, err = fmt.Fprintf(a.out, "\nRecovered: this node is the only voter, incarnation %d. "+
		"Its log is committed up to entry %d, including unacknowledged writes.\n"+
		"Start it. Then empty the data directories of all other nodes and start them: they join as new nodes.\n",
		r.Incarnation, replayed.LastIndex)
	return err
}

// versionOfRecoveryWait is the first command version at which every release keeps a recovered cluster waiting.
const versionOfRecoveryWait = 12

// writeStepsAfterRecovery prints the commands that a recovered cluster waits for.
func (a *app) writeStepsAfterRecovery(c *config.Config, r *cluster.Recovery) error {
	system, err := r.System()
	if err != nil {
		return err
	}
	restored := system.GetRestored()
	if r.TakeOwnership && r.Taken == 0 && !restored.GetPaused() {
		return nil
	}
	if !r.TakeOwnership && !r.Finalized && system.GetVersion() < versionOfRecoveryWait {
		_, _ = fmt.Fprintln(a.err, "warning: the upgrade is not finalized, and 0.4.0 and earlier take over the stores without waiting: "+
			"run only this release until the cluster has taken ownership")
	}
	w := a.out
	if a.wantsJSON() {
		w = a.err
	}
	reason := "The cluster will serve pulls and pushes, but delete and send nothing, except for ACME orders and audit records."
	if r.TakeOwnership {
		reason = "--take-ownership is not enough, because of an earlier restore or recovery."
	}
	take := "pontoon gc take-ownership"
	if r.Taken != 0 {
		take += " --from " + r.ClusterID
	} else if restored.GetPaused() {
		take += " --from " + restored.GetClusterId()
	}
	_, _ = fmt.Fprintf(w, "\n%s\n%s\nUnless this is a drill, run after the start:\n  %s\n  pontoon cluster resume\n",
		returnAdvice, reason, take)
	if c.Replica.Configured() {
		_, _ = fmt.Fprintln(w, "  pontoon storage claim-replica")
	}
	if len(c.Regions) > 1 {
		_, _ = fmt.Fprintln(w, "Pushes may need two usable stores. If only one is left, see `pontoon region declare-lost --help`.")
	}
	return nil
}

func writeLogPosition(w io.Writer, s cluster.Standing) {
	for _, l := range [][2]string{
		{"node", s.NodeID}, {"cluster", fmt.Sprintf("%s, incarnation %d", s.ClusterID, s.Incarnation)},
		{"last term", fmt.Sprint(s.LastTerm)}, {"last index", fmt.Sprint(s.LastIndex)}, {"applied", fmt.Sprint(s.Applied)},
		{"voters", strings.Join(s.Voters, ", ")},
	} {
		_, _ = fmt.Fprintf(w, "%-10s %s\n", l[0], l[1])
	}
}
