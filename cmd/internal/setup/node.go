package setup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

const (
	unit = "pontoon.service"
	// unitDataDir is the variable with which the packaged unit overrides cluster.datadir.
	unitDataDir      = "REGISTRY_CLUSTER_DATADIR=/var/lib/pontoon"
	unitDropIns      = "/etc/systemd/system/pontoon.service.d"
	systemctlTimeout = 2 * time.Minute
)

// Node is a node that is configured on this host.
type Node struct {
	// Config is the path of the configuration file.
	Config string `json:"config"`
	// PID and Log are set if Start has started a background process instead of the systemd unit.
	PID int    `json:"pid,omitempty"`
	Log string `json:"log,omitempty"`

	settings *config.Loaded
	host     config.Host
	systemd  bool
}

// parseNode parses a configuration with the environment that the node will have.
func parseNode(ctx context.Context, path string, body []byte, host config.Host) (_ *Node, err error) {
	n := &Node{Config: path, host: host}
	if _, err := os.Stat("/run/systemd/system"); err == nil && path == config.SystemConfig { // see sd_booted(3)
		n.systemd = systemctl(ctx, "cat", unit) == nil
	}
	if n.systemd {
		n.host.Env = []string{unitDataDir}
	}
	n.settings, err = config.Parse(path, body, n.host)
	if err == nil && n.systemd && n.settings.UsesCloudEnvironment(host) {
		n.settings.Warnings = append(n.settings.Warnings, unit+" does not inherit the cloud credentials of this shell and its user. "+
			"Unless the host has an instance role, add keys to "+path+", and run `systemctl restart pontoon`")
	}
	return n, err
}

func systemctl(ctx context.Context, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, systemctlTimeout)
	defer cancel()
	if out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(out))
	}
	return nil
}

// Socket returns the path of the node's admin socket.
func (n *Node) Socket() string { return filepath.Join(n.settings.Cluster.DataDir, config.SocketName) }

// Warnings returns the probable mistakes in the configuration, such as a file that the node's user cannot read.
func (n *Node) Warnings() []string { return n.settings.Warnings }

// checkNew validates the configuration against this host, which must have no data of an earlier node.
func (n *Node) checkNew(ctx context.Context, occasion config.Occasion) error {
	dir := n.settings.Cluster.DataDir
	if errors.Is(cluster.HasState(dir), cluster.ErrHasState) {
		return fmt.Errorf("%s contains the data of a node: %w. If nobody needs that node, stop it and move its data away", dir, ErrExists)
	}
	return n.settings.Examine(ctx, n.host, occasion)
}

// prepareDataDir creates the data directory if necessary. It returns the account that the node must run as, or nil for the
// current one.
func (n *Node) prepareDataDir() (*syscall.Credential, error) {
	dir := n.settings.Cluster.DataDir
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	var info syscall.Stat_t
	if err := syscall.Stat(dir, &info); err != nil {
		return nil, fmt.Errorf("read the owner of %s: %w", dir, err)
	}
	if os.Geteuid() != 0 || info.Uid == 0 {
		return nil, nil
	}
	return &syscall.Credential{Uid: info.Uid, Gid: info.Gid}, nil
}

// appendTo opens a file in the data directory, where the node's user could have placed a symbolic link.
func (n *Node) appendTo(name string) (*os.File, error) {
	return os.OpenFile(filepath.Join(n.settings.Cluster.DataDir, name), os.O_CREATE|os.O_WRONLY|os.O_APPEND|syscall.O_NOFOLLOW, 0o600)
}

// markFirst lets the node create the cluster by itself, and makes its user the owner of the shared directories that are empty.
func (n *Node) markFirst() error {
	owner, err := n.prepareDataDir()
	if err != nil {
		return err
	}
	for _, mount := range n.settings.Mounts() {
		if entries, err := os.ReadDir(mount); err == nil && len(entries) == 0 && owner != nil {
			_ = os.Chown(mount, int(owner.Uid), int(owner.Gid)) // NFS may forbid this; the node reports if it cannot write
		}
	}
	marker, err := n.appendTo(cluster.FirstNodeFile)
	if err != nil {
		return err
	}
	return marker.Close()
}

// Start enables and starts the systemd unit. Without the unit, it starts a process that outlives this one.
func (n *Node) Start(ctx context.Context) error {
	if !n.systemd {
		return n.startProcess(ctx)
	}
	if len(n.settings.Mounts()) > 0 && checkAbsent(unitDropIns, mountFile) == nil {
		content, err := renderMounts(n.settings.Mounts())
		if err != nil {
			return err
		}
		if err := installFile(unitDropIns, file{mountFile, content, false}); err != nil {
			return err
		}
	}
	return systemctl(ctx, "enable", "--now", unit) // enable also reloads the drop-ins
}

func (n *Node) startProcess(ctx context.Context) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	owner, err := n.prepareDataDir()
	if err != nil {
		return err
	}
	log, err := n.appendTo("pontoon.log")
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.CommandContext(context.WithoutCancel(ctx), program, "serve", n.Config)
	cmd.Env, cmd.Stdout, cmd.Stderr = n.host.Env, log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: owner}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the node: %w", err)
	}
	n.PID, n.Log = cmd.Process.Pid, log.Name()
	return cmd.Process.Release()
}

// CheckRunning returns an error if the node has exited since Start.
func (n *Node) CheckRunning(ctx context.Context) error {
	if n.systemd && systemctl(ctx, "is-active", unit) != nil {
		return errors.New("the node has exited: `journalctl -u pontoon` shows the reason")
	}
	if n.PID == 0 {
		return nil
	}
	if exited, _ := syscall.Wait4(n.PID, nil, syscall.WNOHANG, nil); exited == n.PID {
		return fmt.Errorf("the node has exited: %s shows the reason", n.Log)
	}
	return nil
}

// Describe returns a sentence that says how the node runs.
func (n *Node) Describe() string {
	switch {
	case n.systemd:
		return "The node runs as " + unit + "."
	case n.PID != 0:
		return fmt.Sprintf("The node runs as process %d, and logs to %s. No service manager restarts it.", n.PID, n.Log)
	}
	return "The node is running."
}
