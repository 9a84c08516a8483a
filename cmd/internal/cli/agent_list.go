package cli

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type agentClient = adminv1connect.AgentServiceClient

var agentService = newService(adminv1connect.NewAgentServiceClient)

// addHostsFlag adds --hosts. If it is repeated, a host must match all selectors.
func addHostsFlag(cmd *cobra.Command, into *string) {
	const usage = "only hosts that match this `SELECTOR` of name, zone, platform and labels, such as 'name=gpu-*,zone=a|b' (default: all)"
	cmd.Flags().Func("hosts", usage, func(selector string) error {
		if *into != "" {
			*into += ","
		}
		*into += selector
		return nil
	})
}

func newAgentList(a *app) *cobra.Command {
	req := &adminv1.ListAgentsRequest{PageSize: 500}
	cmd := &cobra.Command{
		Use: "list", Short: "List the agents, with their problems and bytes by source",
		Long: "List the agents that have reported to the current leader in the last ten minutes. Agents report every 15 seconds.\n" +
			"The bytes are counted since each agent started. -o json also shows labels and addresses.",
		Example: "  pontoon agent list\n  pontoon agent list --hosts zone=eu-1a -o json",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := callPages(cmd.Context(), a, agentService, agentClient.ListAgents, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { a.writeAgents(w, res) })
		},
	}
	addHostsFlag(cmd, &req.Hosts)
	return cmd
}

func (a *app) writeAgents(w io.Writer, res *adminv1.ListAgentsResponse) {
	if res.GetSummary() == nil {
		verb.Say(w, "agents are disabled on this node: set agents.enabled on all nodes")
		return
	}
	var rows [][]string
	for _, s := range res.GetAgents() {
		state, t := "online", s.GetTraffic()
		if !s.GetOnline() {
			state = "offline since " + a.formatTime(s.GetSeen())
		} else if s.GetProblem() != "" {
			state = "problem: " + s.GetProblem()
		}
		rows = append(rows, []string{
			s.GetName(),
			orDash(s.GetZone()),
			s.GetPlatform(),
			orDash(s.GetRelease()),
			units.Bytes(s.GetCacheBytes()) + " of " + units.Bytes(s.GetCacheLimit()),
			units.Bytes(t.GetFromPeers()),
			units.Bytes(t.GetFromRegistry()),
			units.Bytes(t.GetFromCache()),
			state,
		})
	}
	a.writeTable(w, "NAME\tZONE\tPLATFORM\tRELEASE\tCACHE\tFROM PEERS\tFROM REGISTRY\tFROM CACHE\tSTATE", rows)
	verb.Say(w, "%s", words.Agents(res.GetSummary()))
}
