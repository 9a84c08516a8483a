package cli

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cluster/standby"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/doctor"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agenthost"
	"github.com/pontoon-registry/pontoon/cmd/internal/server"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type doctorClient = adminv1connect.DoctorServiceClient

var doctorService = newService(adminv1connect.NewDoctorServiceClient, connect.WithProtoJSON())

func newDoctor(a *app) *cobra.Command {
	var agentDataDir string
	cmd := newDoctorWith(a, func(ctx context.Context) (*adminv1.ExamineResponse, error) { return a.diagnose(ctx, agentDataDir) })
	cmd.Flags().StringVar(&agentDataDir, "agent-data-dir", agenthost.DefaultDataDir,
		"data `FOLDER` of this host's agent, which is checked if it has run here")
	return cmd
}

// newDoctorWith builds the doctor command around the function that runs the checks.
func newDoctorWith(a *app, diagnose func(context.Context) (*adminv1.ExamineResponse, error)) *cobra.Command {
	return &cobra.Command{
		Use: "doctor", Short: "Diagnose problems in the cluster and suggest fixes",
		Long: "Check each node's clock, disk, fsync latency, storage permissions, bucket rules, certificates, limits and configuration,\n" +
			"the ports between nodes, and how many nodes can fail. No quorum is required. If the local node is down, its host is still\n" +
			"checked. The checks write a few bytes to each disk and to the storage, then delete them. They finish within 30s.\n" +
			"On a host with `pontoon agent`, also check that containerd uses the agent.\n\n" +
			"Exit codes: 0 healthy; 1 problems found; 6 warnings only; 5 this user cannot access the node, or the node does not\n" +
			"respond at --registry.",
		Example: "  pontoon doctor\n  pontoon doctor -o json | jq '.findings[] | select(.level != \"ok\")'",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := diagnose(cmd.Context())
			if err != nil {
				return err
			}
			if err := a.show(res, func(w io.Writer) { a.writeDiagnosis(w, res) }); err != nil {
				return err
			}
			return map[string]error{
				doctor.LevelProblem: &exitError{code: exitFailure}, doctor.LevelWarning: &exitError{code: exitWarnings},
			}[res.GetVerdict()]
		},
	}
}

func (a *app) diagnose(ctx context.Context, agentDataDir string) (*adminv1.ExamineResponse, error) {
	d := doctor.Diagnosis{Remote: a.registry.Registry != "", Host: a.process.Host, AgentDataDir: agentDataDir}
	d.Load = sync.OnceValues(a.loadConfigForSocket) // the file may be a pipe
	d.Connect = func(ctx context.Context) (doctorClient, statusClient, error) {
		if a.socket == "" && !d.Remote {
			c, err := d.Load()
			if err != nil {
				return nil, nil, err
			}
			a.configuredSocket = filepath.Join(c.Cluster.DataDir, config.SocketName)
		}
		checks, err := doctorService.dial(ctx, a)
		if err != nil {
			return nil, nil, err
		}
		status, err := statusService.dial(ctx, a)
		return checks, status, err
	}
	d.Standby = func(ctx context.Context) (*doctor.StandbyStatus, error) {
		return callStandby[doctor.StandbyStatus](ctx, a, server.StandbyStatusPath, standby.Options{})
	}
	return d.Run(ctx)
}

// loadConfigForSocket loads the configuration. It rejects the default configuration if --socket selects a different node.
func (a *app) loadConfigForSocket() (*config.Loaded, error) {
	c, err := config.Load(a.configPath, a.process.Host)
	if err == nil && a.socket != "" && a.configPath == "" && filepath.Dir(a.socket) != filepath.Clean(c.Cluster.DataDir) {
		return nil, fmt.Errorf("this host was not checked, because the configuration of the node at %s is unknown: select it with --config",
			a.socket)
	}
	return c, err
}

func (a *app) writeDiagnosis(w io.Writer, res *adminv1.ExamineResponse) {
	var rows [][]string
	count := map[string]int{}
	for _, f := range res.GetFindings() {
		nodes := strings.Join(f.GetNodes(), ",")
		if nodes == "" {
			nodes = "-"
		}
		rows = append(rows, []string{f.GetLevel(), f.GetCheck(), nodes, f.GetText()})
		count[f.GetLevel()]++
	}
	a.writeTable(w, "LEVEL\tCHECK\tNODES\tFINDING", rows)
	if slices.ContainsFunc(res.GetFindings(), func(f *adminv1.Diagnosis) bool { return f.GetCheck() == "protection" }) {
		_, _ = fmt.Fprintln(w, "The data is at risk: see `pontoon status`. The next line rates only the configured parts.")
	}
	last := "healthy"
	if res.GetVerdict() != doctor.LevelOK {
		last = fmt.Sprintf("problems: %d, warnings: %d", count[doctor.LevelProblem], count[doctor.LevelWarning])
	}
	_, _ = fmt.Fprintln(w, last) // show returns write errors
}
