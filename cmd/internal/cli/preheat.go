package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/fleet"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// preheatLogInterval is how often `preheat` prints the progress if stderr is not a terminal.
const preheatLogInterval = 10 * time.Second

func newPreheat(a *app) *cobra.Command {
	req := &adminv1.PreheatRequest{}
	cmd := &cobra.Command{
		Use: "preheat " + formTag + "|" + formDigest, Short: "Download an image to the agents of hosts before a rollout",
		Long: "Download an image's large layers into the caches of the selected hosts' agents. " +
			"The hosts share the layers with each other.\n" +
			"You must be allowed to pull the image, and be a registry admin or be listed in the setting agents.preheat.\n\n" +
			"The exit code is 1 if any host fails. Hosts that are offline at the start are skipped. If you interrupt the command, the\n" +
			"hosts finish their current layers, and the next preheat continues with the others.",
		Example: "  pontoon preheat shop/app:v7\n  pontoon preheat models/llm:v2 --hosts 'name=gpu-*,zone=eu-1a'",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			image, err := parseReference(cmd, args[0], formTag, formDigest)
			if err != nil {
				return err
			}
			req.Repository, req.Tag, req.Digest = image.repository, image.tag, image.digest
			res, err := a.preheat(cmd.Context(), req)
			if err != nil {
				return err
			}
			if err := a.show(res, func(w io.Writer) { writePreheat(w, req, res) }); err != nil || res.GetFailedHosts() == 0 {
				return err
			}
			return &exitError{exitFailure, fmt.Errorf("the preheat failed on %s", verb.Count(res.GetFailedHosts(), "host"))}
		},
	}
	addHostsFlag(cmd, &req.Hosts)
	cmd.Flags().StringVar(&req.Platform, "platform", "",
		"download this `OS/ARCH[/VARIANT]` on all selected hosts (default: each host's own)")
	return cmd
}

// preheat shows the progress of a preheat, and returns its last message.
func (a *app) preheat(ctx context.Context, req *adminv1.PreheatRequest) (last *adminv1.PreheatResponse, err error) {
	p, logged := a.startProgress(), time.Now()
	defer p.end()
	err = stream(ctx, a, agentService.withTimeout(noTimeout), agentClient.Preheat, req, func(m *adminv1.PreheatResponse) error {
		text := "resolving the image"
		last = m
		if m.GetDigest() != "" {
			text = fmt.Sprintf("preheating: %d of %s done, %d failed, %s of %s", m.GetDoneHosts(), verb.Count(m.GetTotalHosts(), "host"),
				m.GetFailedHosts(), units.Bytes(m.GetDoneBytes()), units.Bytes(m.GetTotalBytes()))
		}
		p.show(text)
		if p.draw == nil && !a.wantsJSON() && time.Since(logged) >= preheatLogInterval {
			logged = time.Now()
			verb.Say(a.err, "%s", text)
		}
		return nil
	})
	if err == nil && !last.GetFinished() {
		err = errors.New("the node ended the preheat early: run the command again")
	}
	return last, err
}

func writePreheat(w io.Writer, req *adminv1.PreheatRequest, res *adminv1.PreheatResponse) {
	for _, h := range res.GetHosts() {
		switch h.GetState() {
		case fleet.StateFailed:
			verb.Say(w, "failed   %s: %s", h.GetName(), h.GetError())
		case fleet.StateOffline:
			verb.Say(w, "skipped  %s: its agent is offline", h.GetName())
		}
	}
	verb.Say(w, "preheated %s@%s on %d of %s, %s in all", req.GetRepository(), res.GetDigest(), res.GetDoneHosts(),
		verb.Count(res.GetTotalHosts(), "host"), units.Bytes(res.GetDoneBytes()))
	if res.GetTotalBytes() == 0 && res.GetDoneHosts() > 0 {
		verb.Say(w, "all layers are smaller than agents.minsize, so hosts pull them from the registry")
	}
}
