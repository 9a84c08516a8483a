package doctor

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agenthost"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// diagnoseAgent checks that containerd uses this host's agent. It returns nil if no agent has run here.
func (d Diagnosis) diagnoseAgent(ctx context.Context) findings {
	if d.Remote || d.AgentDataDir == "" {
		return nil
	}
	out, err := callWithTimeout(ctx, checkTimeout, d.checkAgent)
	if err != nil {
		out = warning("agent", "could not be checked within %v: check for a hung disk or mount (dmesg)", checkTimeout)
	}
	return out.forNode(d.Host.Name)
}

func (d Diagnosis) checkAgent(ctx context.Context) findings {
	host, err := agenthost.Load(d.AgentDataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return warning("agent", "was not checked; run this command as root: %v", err)
	}
	status, err := host.Probe(ctx)
	if err != nil {
		return warning("agent", "this host pulls all layers from the registry: %v. See `journalctl -u pontoon-agent`, and start it with "+
			"`systemctl restart pontoon-agent`. If you have removed the agent, delete %s", err, d.AgentDataDir)
	}
	out := ok("agent", "is enrolled at %s, and has served %d layers since its start", host.Registry, status.Served)
	if !status.Enrolled {
		out = warning("agent", "is not enrolled at %s, so this host pulls all layers from the registry: %s",
			host.Registry, status.EnrollError)
	}
	if status.CacheFailing {
		out = append(out, warning("agent", "cannot use its cache in %s: its log shows why", d.AgentDataDir)...)
	}
	if host.CertsDir == "" {
		return append(out, note("agent", "runs without --containerd-certs-dir, so containerd's configuration was not checked")...)
	}
	if err := host.CheckEntry(); err != nil {
		out = append(out, warning("agent", "containerd does not use the agent: %v", err)...)
	}
	for _, err := range host.CheckMirrors() {
		out = append(out, warning("agent", "containerd does not use the agent for a mirror: %v", err)...)
	}
	// nerdctl and ctr need no config_path, and containerd 1 accepts several folders.
	mayBeUnused := status.Served == 0 || host.HasContainerd2()
	if err := host.CheckConfigPath(); err != nil && mayBeUnused {
		out = append(out, warning("agent", "%v", err)...)
	}
	return out
}

// hasNoNode reports whether this host has neither a node's configuration file nor its data.
func (d Diagnosis) hasNoNode() bool {
	loaded, err := d.Load()
	if err != nil || loaded.File != "" {
		return false
	}
	files, err := os.ReadDir(loaded.Cluster.DataDir)
	return len(files) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist)) // the Debian package creates an empty folder
}

// addTo returns a node's report with the findings added.
func (all findings) addTo(res *adminv1.ExamineResponse) *adminv1.ExamineResponse {
	own := all.report()
	res.Findings = append(res.Findings, own.GetFindings()...)
	if len(all) > 0 {
		slices.SortStableFunc(res.Findings, func(a, b *adminv1.Diagnosis) int { return severity(a) - severity(b) })
	}
	if res.GetVerdict() == LevelOK {
		res.Verdict = own.GetVerdict()
	}
	return res
}
