package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/cluster/standby"
	"github.com/pontoon-registry/pontoon/cmd/internal/doctor"
	"github.com/pontoon-registry/pontoon/cmd/internal/server"
	"github.com/pontoon-registry/pontoon/cmd/verb"
)

func newStandby(a *app) *cobra.Command {
	return group("standby", "Show a standby site, and fail over to it", newStandbyStatus(a), newStandbyFailover(a))
}

// callStandby sends a request to the admin socket of a standby node.
func callStandby[T doctor.StandbyStatus | standby.Report](ctx context.Context, a *app, path string, o standby.Options) (*T, error) {
	if a.registry.Registry != "" {
		return nil, &usageError{text: "--registry: run this command on a standby node, which has no remote admin API"}
	}
	conn, err := a.connectToNode(ctx)
	if err != nil {
		return nil, err
	}
	body, err := json.Marshal(o)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, conn.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	res, err := conn.http.Do(req)
	if err != nil {
		err = fmt.Errorf("call the standby node: %w: if it has stopped, start it and run `pontoon doctor`", err)
		return nil, &exitError{exitUnavailable, err}
	}
	defer func() { _ = res.Body.Close() }() // The body was only read.
	switch res.StatusCode {
	case http.StatusOK:
		out := new(T)
		if err := json.NewDecoder(res.Body).Decode(out); err != nil {
			return nil, fmt.Errorf("read the response of the standby node (see its log): %w", err)
		}
		return out, nil
	case http.StatusConflict:
		reason, _ := io.ReadAll(io.LimitReader(res.Body, 1<<16)) // A part of the reason is better than none.
		return nil, &exitError{exitConflict, errors.New(strings.TrimSpace(string(reason)))}
	}
	return nil, &exitError{exitConflict, errors.New("this node is not a standby: see `pontoon status`")}
}

// describeMoment formats a time with its age.
func describeMoment(t time.Time) string {
	return fmt.Sprintf("%s (%v ago)", t.UTC().Format(time.RFC3339), max(0, time.Since(t)).Round(time.Second))
}

func newStandbyStatus(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show how far this standby node is behind the primary site",
		Long:    "Show how far this standby node is behind the primary site. The command fails if the node does not serve pulls.",
		Example: "  pontoon standby status", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := callStandby[doctor.StandbyStatus](cmd.Context(), a, server.StandbyStatusPath, standby.Options{})
			if err != nil {
				return err
			}
			if a.wantsJSON() {
				err = a.showJSON(s)
			} else {
				err = a.showText(func(w io.Writer) { describeStandby(w, s) })
			}
			if err == nil && !s.Serving {
				err = &exitError{exitUnavailable, errors.New("this standby node does not serve pulls")}
			}
			return err
		},
	}
}

func describeStandby(w io.Writer, s *doctor.StandbyStatus) {
	if s.Cluster != "" {
		verb.Say(w, "follows    cluster %s", s.Cluster)
		verb.Say(w, "state      index %d, as of %s", s.Index, describeMoment(s.Time))
	}
	var problems words.Lines
	for _, p := range s.Problems {
		problems = append(problems, words.Line{Name: "problem", Text: p})
	}
	for _, line := range words.MergeJobProblems(problems, s.ProblemNotices(), s.Jobs) {
		verb.Say(w, "%-10s %s", line.Name, line.Text)
	}
	for _, notice := range s.Notices {
		verb.Say(w, "notice     %s", notice)
	}
}

func newStandbyFailover(a *app) *cobra.Command {
	var consent verb.Consent
	var force, keepSecrets bool
	cmd := &cobra.Command{
		Use: "failover", Short: "Make the standby site the primary site",
		Long: "Make the standby site the primary site. Run the command on one standby node. That node becomes the first node of a new\n" +
			"cluster, and the other standby nodes join it. Pulls continue. The old cluster becomes read-only when it next reaches the\n" +
			"replica. Tags whose layers had not arrived keep their previous digest, and are listed. So are the images that lack\n" +
			"other layers. If all repositories are frozen, as in a planned failover, such images stop the command.\n\n" +
			"With --dry-run, the command lists these tags and images, and changes nothing.",
		Example: "  pontoon standby failover --dry-run\n  pontoon standby failover", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			failover := func(preview bool) (*standby.Report, error) {
				opts := standby.Options{Preview: preview, Force: force, KeepSecrets: keepSecrets}
				return callStandby[standby.Report](cmd.Context(), a, server.StandbyFailoverPath, opts)
			}
			report, err := failover(consent.Dry || !consent.Yes)
			describe := func(w io.Writer) { describeFailover(w, report) }
			if err == nil && !consent.Dry && !consent.Yes {
				if err = a.confirm(cmd, render(describe)); err == nil {
					report, err = failover(false)
				}
			}
			switch {
			case err != nil:
				return err
			case a.wantsJSON():
				return a.showJSON(report)
			}
			return a.showText(describe)
		},
	}
	consent.Flags(cmd)
	cmd.Flags().BoolVar(&force, "force", false, "continue a failover that has failed, or accept broken images in a planned failover")
	cmd.Flags().BoolVar(&keepSecrets, "keep-secrets", false, keepSecretsUsage)
	return cmd
}

func describeFailover(w io.Writer, r *standby.Report) {
	if r.Cluster == "" {
		verb.Say(w, "A failover would continue from %s, and make cluster %s read-only. It cannot be undone.",
			describeMoment(r.Time), r.From)
	} else {
		verb.Say(w, "Failed over to the new cluster %s, with all changes up to %s.", r.Cluster, describeMoment(r.Time))
	}
	describeMissingLayers(w, r)
	for _, warning := range r.Warnings {
		verb.Say(w, "warning: %s", warning)
	}
	if r.Cluster != "" {
		verb.Say(w, "This node accepts pushes in a few seconds. Send the clients to this site, and add a new replica.")
		verb.Say(w, "To list the pushes that only the old cluster has, run there: "+
			"pontoon audit --action push --outcome accepted --since %s",
			r.Time.UTC().Format(time.RFC3339))
	}
}

func describeMissingLayers(w io.Writer, r *standby.Report) {
	layers, tags := verb.Count(int64(r.MissingLayers), "layer"), verb.Count(int64(len(r.Tags)), "tag")
	switch {
	case len(r.Images) > 0:
		verb.Say(w, "The replica is missing %s, which reverts %s and breaks %s. Push these images again:",
			layers, tags, verb.Count(int64(len(r.Images)), "image"))
	case len(r.Tags) > 0:
		verb.Say(w, "%s did not arrive, which reverts %s. Push these images again:", layers, tags)
	case r.MissingLayers > 0:
		verb.Say(w, "The replica is missing %s that no current image needs.", layers)
	}
	writeRevertedTags(w, r.Tags)
	for _, image := range r.Images {
		verb.Say(w, "  %s  (cannot be pulled)", image)
	}
	if r.MoreImages {
		verb.Say(w, "  and more")
	}
	if len(r.Images) > 0 && r.Cluster == "" {
		verb.Say(w, "If the primary site still runs, repair the replica there instead: "+
			"run `pontoon storage scrub --wait` and `pontoon storage status --wait 10m`.")
	}
}

func writeRevertedTags(w io.Writer, tags []standby.RevertedTag) {
	for _, t := range tags {
		if t.Kept == "" {
			verb.Say(w, "  %s:%s  %s  (new tag, deleted)", t.Repository, t.Tag, t.Pushed)
		} else {
			verb.Say(w, "  %s:%s  %s  (keeps %s)", t.Repository, t.Tag, t.Pushed, t.Kept)
		}
	}
}
