package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type offboardingClient = adminv1connect.OffboardingServiceClient

var offboardingService = newService(adminv1connect.NewOffboardingServiceClient)

const offboardHelp = "Replication rules and webhooks stop when their creator loses the admin role, and robot secrets stay valid. In an\n" +
	"interactive shell, the command lists these objects and asks what to do with them. In a script, it prints a warning."

// offboardFlags holds the flags of a command that takes a user's access away.
type offboardFlags struct {
	req adminv1.OffboardRequest
	yes bool
}

func (f *offboardFlags) addTo(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.req.HandOver, "hand-over", "", "hand the replication rules, webhooks and robot secrets over to this `admin`")
	cmd.Flags().BoolVarP(&f.yes, "yes", "y", false, "do not ask, even in an interactive shell")
	addRevokeFlags(cmd, &f.req)
}

func addRevokeFlags(cmd *cobra.Command, req *adminv1.OffboardRequest) {
	cmd.Flags().BoolVar(&req.Revoke, "revoke", false,
		"revoke the robot credentials and password links that the user created; "+
			"without a hand-over, also stop the user's replication rules and webhooks, and revoke the logins stored in remotes")
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "show what would stop and what would keep its access, without changing anything")
}

// offboard makes the change in f.req, and prints done. If the change has no options, it calls plain instead, whose request older
// nodes know too.
func (a *app) offboard(cmd *cobra.Command, f *offboardFlags, done string, plain func() (warned, error)) error {
	req := &f.req
	decided := func() bool { return req.GetHandOver() != "" || req.GetRevoke() || req.GetDryRun() }
	if !decided() && !f.yes && !a.wantsJSON() && a.inInteractiveShell() {
		if err := a.askAboutDependents(cmd, req); err != nil {
			return err
		}
	}
	if decided() || req.GetRemoveRoles() {
		return a.sendOffboard(cmd, req, done)
	}
	res, err := plain()
	if err != nil {
		return err
	}
	verb.Warn(cmd.ErrOrStderr(), res.GetWarnings())
	return a.show(res, func(w io.Writer) {
		verb.Say(w, "%s", done)
		if disabled, ok := res.(*adminv1.DisableSubjectResponse); ok {
			verb.Say(w, "personal access tokens revoked: %d", disabled.GetEndedTokens())
		}
	})
}

func (a *app) sendOffboard(cmd *cobra.Command, req *adminv1.OffboardRequest, done string) error {
	res, err := call(cmd.Context(), a, offboardingService, offboardingClient.Offboard, req)
	if err != nil {
		return err
	}
	verb.Warn(cmd.ErrOrStderr(), res.GetWarnings())
	return a.show(res, func(w io.Writer) {
		a.writeOffboarding(w, req, res)
		if req.GetDryRun() {
			verb.Say(w, "dry run: nothing was changed")
		} else if done != "" {
			verb.Say(w, "%s", done)
		}
	})
}

func (a *app) writeOffboarding(w io.Writer, req *adminv1.OffboardRequest, res *adminv1.OffboardResponse) {
	if len(res.GetDependents()) == 0 {
		verb.Say(w, "no robots, replication rules or webhooks depend on %s", req.GetSubject())
	} else {
		a.writeTable(w, dependentHeader+"AFTERWARDS", dependentRows(res.GetDependents(), dependentOutcome))
	}
	if res.GetEndedTokens()+res.GetEndedSessions() > 0 {
		verb.Say(w, "%s and %s end", verb.Count(res.GetEndedTokens(), "token"), verb.Count(res.GetEndedSessions(), "session"))
	}
	if len(res.GetSuccessors()) > 0 && req.GetHandOver() == "" {
		verb.Say(w, "admins who can take over: %s", verb.Cell(res.GetSuccessors()...))
	}
}

func dependentOutcome(d *adminv1.Dependent) string {
	switch state := d.GetState(); {
	case state == "active":
		return "keeps its access"
	case state == "handed_over" && d.GetKind() == "secret":
		return "handed over, still valid"
	default:
		return strings.ReplaceAll(state, "_", " ")
	}
}

// inInteractiveShell reports whether a person typed the command. A terminal is not enough, because a script inherits it, and
// `ssh -t` or `docker exec -t` allocate one. A shell with job control also starts a process group that is not a new session.
func (a *app) inInteractiveShell() bool {
	in, _ := a.raw.in.(*os.File)
	out, _ := a.raw.out.(*os.File)
	stderr, _ := a.raw.err.(*os.File)
	if slices.ContainsFunc([]*os.File{in, out, stderr}, func(f *os.File) bool { return f == nil || !term.IsTerminal(int(f.Fd())) }) {
		return false
	}
	session, err := unix.Getsid(0)
	// sudo can start such a process group too, in a script as well.
	bySudo := a.getenv("SUDO_COMMAND") != "" && strings.HasSuffix(a.getenv("SUDO_COMMAND"), os.Args[len(os.Args)-1])
	return err == nil && unix.Getpgrp() == os.Getpid() && session != os.Getpid() && !bySudo
}

// askAboutDependents previews a change and, if objects depend on its subject, stores the user's choices in req.
func (a *app) askAboutDependents(cmd *cobra.Command, req *adminv1.OffboardRequest) error {
	req.DryRun = true
	preview, err := call(cmd.Context(), a, offboardingService, offboardingClient.Offboard, req)
	req.DryRun = false
	if connect.CodeOf(err) == connect.CodeUnimplemented { // an older node
		return nil
	}
	if err != nil || len(preview.GetDependents()) == 0 {
		return err
	}
	a.writeOffboarding(a.err, req, preview)
	verb.Warn(a.err, preview.GetWarnings())
	replies := bufio.NewScanner(a.in)
	ask := func(question string) string {
		fmt.Fprint(a.err, question)
		replies.Scan() // at the end of the input, every reply is empty
		return strings.TrimSpace(replies.Text())
	}
	agrees := func(question string) bool {
		return slices.Contains([]string{"y", "yes"}, strings.ToLower(ask(question+" [y/N] ")))
	}
	if len(preview.GetSuccessors()) > 0 {
		req.HandOver = ask("Hand over to (empty for nobody): ")
	}
	isCredential := func(d *adminv1.Dependent) bool {
		return slices.Contains([]string{"secret", "trust", "link"}, d.GetKind())
	}
	if req.GetHandOver() == "" {
		req.Revoke = agrees("Stop and revoke these objects?")
	} else if slices.ContainsFunc(preview.GetDependents(), isCredential) {
		req.Revoke = agrees("Revoke the credentials?")
	}
	if !agrees("Continue?") {
		return &exitError{exitFailure, errors.New("nothing was changed")}
	}
	return nil
}
