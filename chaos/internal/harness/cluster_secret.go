package harness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// NextRotationStep returns the next safe step of a secret rotation, according to "pontoon cluster trust".
func (n *Node) NextRotationStep(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, Binary(n.T), "cluster", "trust", "--config", n.ConfigFile).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	_, next, found := strings.Cut(string(out), "\nnext: ")
	if !found {
		return "", fmt.Errorf("no next step in %s", out)
	}
	return next, nil
}

// RotationStep is one step of a secret rotation: the content of the secret file, and the advice that the nodes should then
// give.
type RotationStep struct{ Secrets, Advice string }

// RotationSteps returns the steps that replace the cluster secret, as in deploy/docs/runbooks/secret.md.
func (d *Cluster) RotationSteps(newSecret string) []RotationStep {
	d.T.Helper()
	text, err := os.ReadFile(d.SecretFile)
	if err != nil {
		d.T.Fatal(err)
	}
	old, idle := strings.TrimSpace(string(text)), fmt.Sprintf("no rotation is in progress: all %d nodes trust", len(d.Nodes))
	return []RotationStep{
		{old, idle},
		{old + "\n" + newSecret, "it is safe to make it sign on every node"},
		{newSecret + "\n" + old, "it is safe to remove it from every node"},
		{newSecret, idle},
	}
}

// ApplyRotationStep performs a step and waits until the given node reports that the next one is safe.
func (d *Cluster) ApplyRotationStep(step RotationStep, ask *Node) {
	d.T.Helper()
	d.ReloadSecrets(step.Secrets)
	Eventually(d.T, 45*time.Second, "the next step: "+step.Advice, func() error {
		next, err := ask.NextRotationStep(context.Background())
		if err != nil || !strings.Contains(next, step.Advice) {
			return fmt.Errorf("%s says %q, %w", ask.Name, next, err)
		}
		return nil
	})
}

// ReloadSecrets writes the secret file, which the nodes share, and sends SIGHUP to one node at a time.
func (d *Cluster) ReloadSecrets(secrets string) {
	d.T.Helper()
	ReplaceFile(d.T, d.SecretFile, secrets+"\n")
	for _, n := range d.Nodes {
		n.Proc.Signal(syscall.SIGHUP)
		time.Sleep(300 * time.Millisecond)
	}
}
