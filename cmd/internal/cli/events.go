package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type feedClient = adminv1connect.FeedServiceClient

var feedService = newService(adminv1connect.NewFeedServiceClient)

// eventsRetryTimeout is how long --follow keeps retrying while no node responds.
const eventsRetryTimeout = 10 * time.Minute

func newEvents(a *app) *cobra.Command {
	req := &adminv1.WatchEventsRequest{}
	cmd := &cobra.Command{
		Use: "events [REPOSITORY|PATTERN]...", Short: "List or follow repository events, such as pushes and deletions",
		Long: "List or follow the events of repositories that you may pull from, oldest first. -o json prints one event per line.\n" +
			"--follow starts with new events unless you set --after. If a node stops, it continues from the last event.",
		Example: "  pontoon events --follow --action tag.push 'team/**'\n  pontoon events --after 4711.2 -o json",
		Args:    cobra.ArbitraryArgs, PreRunE: nonEmptyFlags("after", "action"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Repositories = args
			if req.GetFollow() {
				req.After = cmp.Or(req.GetAfter(), "now")
			}
			for _, name := range args {
				verb.WarnOfProject(cmd.ErrOrStderr(), name)
			}
			return a.watchEvents(cmd, req)
		},
	}
	f := cmd.Flags()
	f.BoolVarP(&req.Follow, "follow", "f", false, "keep running and print new events")
	f.StringVar(&req.After, "after", "", "start after the event with this `ID`, or after this log index")
	f.StringSliceVar(&req.Actions, "action", nil, "show only these actions, such as tag.push, or tag for all tag actions")
	return cmd
}

// watchEvents prints events. With --follow it reconnects after a failure, but only if a node has responded before. A
// failure at the start more likely means a wrong address.
func (a *app) watchEvents(cmd *cobra.Command, req *adminv1.WatchEventsRequest) error {
	ctx := cmd.Context()
	var lastResponse, warned time.Time
	for {
		var writeErr error
		err := stream(ctx, a, feedService, feedClient.WatchEvents, req, func(res *adminv1.WatchEventsResponse) error {
			writeErr = a.writeEvents(cmd.OutOrStdout(), res)
			req.After, lastResponse = res.GetCursor(), time.Now()
			return writeErr
		})
		switch code := connect.CodeOf(err); {
		case req.GetFollow() && ctx.Err() != nil:
			return nil
		case !req.GetFollow(), writeErr != nil, time.Since(lastResponse) > eventsRetryTimeout,
			code == connect.CodeUnauthenticated, code == connect.CodePermissionDenied, code == connect.CodeFailedPrecondition:
			return err
		case warned != lastResponse:
			warned = lastResponse
			verb.Say(cmd.ErrOrStderr(), "warning: %v; retrying after %s", err, req.GetAfter())
		}
		pace.Sleep(ctx, time.Second)
	}
}

func (a *app) writeEvents(w io.Writer, res *adminv1.WatchEventsResponse) (err error) {
	line := func(m proto.Message, words ...string) {
		if err == nil && a.wantsJSON() {
			err = a.showJSONLine(m)
		} else if err == nil {
			_, err = fmt.Fprintln(w, strings.Join(words, "  "))
		}
	}
	if gap := res.GetGap(); gap != nil {
		advice := gap.GetCause() + ": list the tags again to get the current state"
		line(&adminv1.WatchEventsResponse{Gap: gap}, "gap", gap.GetTime().AsTime().Format(time.RFC3339), advice)
	}
	for _, e := range res.GetEvents() {
		line(e, e.GetId(), e.GetTime().AsTime().Format(time.RFC3339),
			e.GetAction(), strings.TrimSuffix(e.GetRepository()+":"+e.GetTag(), ":"),
			verb.Cell(e.GetDigest()), verb.Cell(e.GetUser())+formatNewVulnerabilities(e), verb.Cell(e.GetCause()))
	}
	return err
}

// formatNewVulnerabilities summarizes the new vulnerabilities in an event. It returns "" if there are none.
func formatNewVulnerabilities(e *adminv1.Change) string {
	f := e.GetFindings()
	if len(f.GetWorst()) == 0 {
		return ""
	}
	worst := f.GetWorst()[0]
	return fmt.Sprintf("  %d new from %s, most severe %q (%s) in %q",
		f.GetCount(), f.GetScanner(), worst.GetId(), worst.GetSeverity(), worst.GetPackage())
}
