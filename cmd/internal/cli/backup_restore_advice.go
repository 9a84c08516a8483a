package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/pontoon-registry/pontoon/api/suggest"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// writeStepsAfterRestore prints the steps that put a restored cluster into service, in the order in which they must be done.
func writeStepsAfterRestore(w io.Writer, c *config.Config, restored *restoredSnapshot) {
	if c.Cluster.ID != "" && c.Cluster.ID != restored.system.GetClusterId() {
		_, _ = fmt.Fprintf(w, "\nThe configuration has cluster.id: %s. "+
			"Change it to %s or remove it on all nodes. Otherwise, they will not start.\n", c.Cluster.ID, restored.system.GetClusterId())
	}
	steps := []string{
		"Start this node: `pontoon serve`. `pontoon status` shows when it is ready, and `pontoon repo list` shows its contents.",
		joinAdvice(c),
		ownershipAdvice(c, restored),
		"Replication, webhooks, scans, retention and eviction are paused. Unless this is a drill: `pontoon cluster resume`",
	}
	if c.Replica.Configured() {
		steps = append(steps, "Take over the replica. Unless this is a drill: `pontoon storage claim-replica`")
	}
	if len(c.Regions) > 1 {
		steps = append(steps, fmt.Sprintf("The cluster uses only the store of region %s. "+
			"The nodes of another region are ready after: `pontoon region add NAME`", c.Cluster.Region))
	}
	_, _ = fmt.Fprintln(w, "\nWhat to do next:")
	for i, step := range steps {
		_, _ = fmt.Fprintf(w, "  %d. %s\n", i+1, strings.ReplaceAll(step, "\n", "\n     "))
	}
}

// addFlagsToAdvice adds the flags of a restore to all suggested commands, because even `pontoon serve` needs its configuration.
func addFlagsToAdvice(text, flags string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		if strings.HasPrefix(strings.TrimSpace(line), "pontoon gc ") { // the whole line is a command
			out.WriteString(strings.Replace(line, "\n", " "+flags+"\n", 1))
		} else {
			out.WriteString(suggest.AddFlags(line, flags, func([]string) bool { return true }))
		}
	}
	return out.String()
}

// joinAdvice says how other nodes join the restored node.
func joinAdvice(c *config.Config) string {
	const others = "Empty the data directories of all other nodes and start them with cluster.join set to this node. " +
		"They join as new nodes."
	if !c.Cluster.Alone() {
		return others
	}
	advice := "This node is configured to run alone. Skip this step, unless you want more nodes.\n"
	if c.Storage.Driver == "filesystem" && !c.Storage.Filesystem.Shared {
		advice += fmt.Sprintf("On all nodes, mount and use the store %s, and set storage.filesystem.shared: true.\n",
			c.Storage.Filesystem.RootDirectory)
	}
	return advice + fmt.Sprintf("On all nodes, set cluster.secretfile to a copy of %s.\n"+
		"Set cluster.join on this node to its own gossip address, and restart it.\n%s", c.SecretPath(), others)
}

// returnAdvice is needed because an original detects a copy's revocations only in a common store, and after finalization.
const returnAdvice = "If you return to the old cluster, repeat this cluster's revocations there before clients connect."

// ownershipAdvice says how the restored cluster takes over the store, and how to repeat the restore instead.
func ownershipAdvice(c *config.Config, restored *restoredSnapshot) string {
	if restored.ownsStore {
		return "The store belongs to the new cluster. Pull some images to check it."
	}
	command := "pontoon gc take-ownership"
	if restored.storeOwner != "" {
		command += " --from " + restored.storeOwner
	}
	except := ""
	if kept := c.NeededInDataDir(); len(kept) > 0 {
		except = " EXCEPT FOR " + strings.Join(kept, " and ")
	}
	// Once the new cluster has run, the backup location has the backups of two clusters.
	return fmt.Sprintf("Nothing is deleted from the store yet. "+
		"If the old cluster is permanently gone and you restored the right point in time:\n"+
		"%s\n"+
		"Later, add --delete-epoch %s to delete the old cluster's unused objects. You cannot undo that.\n"+
		"Wrong point in time? Stop the nodes, empty their data directories%s,\n"+
		"and restore again with --cluster %s. Before step 3, that loses only the pushes and revocations since this restore.\n"+
		returnAdvice,
		command, restored.from.Epoch, except, restored.from.ClusterID)
}
