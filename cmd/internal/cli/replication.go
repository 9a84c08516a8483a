package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

type mirrorClient = adminv1connect.MirrorServiceClient

var mirrorService = newService(adminv1connect.NewMirrorServiceClient)

func newReplication(a *app) *cobra.Command {
	cmd := withProjectNames(group("replication", "Replicate images to and from other registries",
		newReplicationCreate(a),
		newReplicationUpdate(a),
		newReplicationList(a),
		newReplicationShow(a),
		newReplicationRun(a),
		newReplicationVerify(a),
		newReplicationClearFailures(a),
		newReplicationDelete(a),
		newReplicationPauseOrResume(a, "pause", "Pause a replication rule; its events are queued", metav1.Steering_STEERING_PAUSE),
		newReplicationPauseOrResume(a, "resume", "Resume a paused replication rule from where it stopped", metav1.Steering_STEERING_RESUME),
	))
	return renamedFrom("mirror", withTopic("replication-rule", cmd))
}

func (a *app) controlMirror(cmd *cobra.Command, name string, control metav1.Steering) (*adminv1.SteerMirrorResponse, error) {
	return call(cmd.Context(), a, mirrorService, mirrorClient.SteerMirror, &adminv1.SteerMirrorRequest{Name: name, Steering: control})
}

func newReplicationPauseOrResume(a *app, word, short string, control metav1.Steering) *cobra.Command {
	return &cobra.Command{
		Use: word + " NAME", Short: short, Example: "  pontoon replication " + word + " team/dr", Args: nameArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			res, err := a.controlMirror(cmd, args[0], control)
			if err != nil {
				return err
			}
			if control == metav1.Steering_STEERING_RESUME {
				if err := a.checkMirrorActive(cmd, args[0]); err != nil {
					return err
				}
			}
			return a.showf(res, "%sd replication rule %s", word, args[0])
		},
	}
}

// checkMirrorActive returns an error if a resumed mirror still cannot replicate, because the cluster was restored or
// because the mirror's creator has lost the required permissions.
func (a *app) checkMirrorActive(cmd *cobra.Command, name string) error {
	res, err := call(cmd.Context(), a, mirrorService, mirrorClient.ListMirrors, &adminv1.ListMirrorsRequest{Name: name})
	for _, m := range res.GetMirrors() {
		if state := m.GetState(); state == "paused" || state == "stopped" {
			return fmt.Errorf("replication rule %s itself is no longer paused, but it is still %s: %s", name, state, m.GetReason())
		}
	}
	return err
}

// confirmMirrorChange previews a change to a mirror and reports whether to apply it.
func (a *app) confirmMirrorChange(cmd *cobra.Command, consent verb.Consent, name, change string) (bool, error) {
	res, err := call(cmd.Context(), a, mirrorService, mirrorClient.ListMirrors, &adminv1.ListMirrorsRequest{Name: name})
	if err != nil {
		return false, err
	}
	return a.confirmChange(cmd, consent, res, func(w io.Writer) {
		a.writeMirrors(w, res)
		verb.Say(w, "would %s", change)
	})
}

func newReplicationClearFailures(a *app) *cobra.Command {
	var consent verb.Consent
	cmd := &cobra.Command{
		Use: "clear-failures NAME", Aliases: []string{"forget"}, Short: "Stop retrying the failed tags and deletions of a replication rule",
		Long:    "Stop retrying the failed tags and deletions of a rule. The next run tries the tags again if they still exist.",
		Example: "  pontoon replication clear-failures team/dr", Args: nameArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if yes, err := a.confirmMirrorChange(cmd, consent, args[0], "clear the failures of this replication rule"); !yes {
				return err
			}
			res, err := a.controlMirror(cmd, args[0], metav1.Steering_STEERING_FORGET)
			if err != nil {
				return err
			}
			return a.showf(res, "cleared %s", verb.Count(res.GetForgotten(), "failure"))
		},
	}
	consent.Flags(cmd)
	return cmd
}

func newReplicationDelete(a *app) *cobra.Command {
	var consent verb.Consent
	cmd := &cobra.Command{
		Use: "delete NAME", Aliases: []string{"remove"}, Short: "Delete a replication rule, keeping the images in both registries",
		Example: "  pontoon replication delete team/dr", Args: nameArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			const change = "remove this replication rule; the images are kept in both registries"
			if yes, err := a.confirmMirrorChange(cmd, consent, args[0], change); !yes {
				return err
			}
			res, err := call(cmd.Context(), a, mirrorService, mirrorClient.RemoveMirror, &adminv1.RemoveMirrorRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return a.showf(res, "removed replication rule %s", args[0])
		},
	}
	consent.Flags(cmd)
	return cmd
}
