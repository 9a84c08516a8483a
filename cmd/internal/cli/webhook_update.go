package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/proto/option"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

var webhookUpdateService = newService(adminv1connect.NewWebhookUpdateServiceClient)

// webhookFlagFields lists the flags that replace a field of UpdateWebhookRequest, except those of options.
var webhookFlagFields = []struct{ flag, field string }{
	{"url", "url"},
	{"secret-file", "secret"},
	{"header", "headers"},
	{"repositories", "repositories"},
	{"action", "actions"},
	{"format", "format"},
}

func newWebhookUpdate(a *app) *cobra.Command {
	given := &adminv1.CreateWebhookRequest{Target: &adminv1.WebhookTarget{}, Options: &adminv1.WebhookOptions{}}
	var secretFile string
	var noSecret, noHeaders bool
	cmd := &cobra.Command{
		Use: "update NAME", Short: "Update a webhook, and keep its pending and dead-lettered events",
		Long: "Update a webhook, and keep its pending and dead-lettered events. Settings that you omit do not change.\n" +
			"--action, --header, --tag and --except-tag replace their lists. --tag '' and --except-tag '' remove the filter.\n" +
			"If --url has another scheme, host or port, you must also replace or remove the secret and the headers.\n" +
			"Afterwards the webhook has your permissions.",
		Example: "  pontoon webhook update team/flux --tag 'v*' --timeout 30s\n" +
			"  pontoon webhook update team/flux --url https://new.example.com/hook --secret-file token",
		Args: exactArgs(1), PreRunE: nonEmptyFlags("url", "repositories", "action", "format", "secret-file", "header"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.UpdateWebhookRequest{
				Name: args[0], Repositories: given.GetRepositories(), Actions: given.GetActions(), Format: given.GetFormat(),
				Target: given.GetTarget(), Options: given.GetOptions(),
			}
			for _, f := range webhookFlagFields {
				cleared := (f.field == "secret" && noSecret) || (f.field == "headers" && noHeaders)
				if cmd.Flags().Changed(f.flag) || cleared {
					req.Fields = append(req.Fields, f.field)
				}
			}
			for _, o := range option.Webhook(req.GetOptions()) {
				if cmd.Flags().Changed(o.Flag) {
					req.Fields = append(req.Fields, o.Name)
				}
			}
			switch {
			case strings.Contains(req.GetName(), "://"): // names are recorded in the audit log, and a URL may be secret
				return usageErrorf(cmd, "expected the webhook's name; pass the URL with --url")
			case len(req.GetFields()) == 0:
				return usageErrorf(cmd, "nothing to change: add a flag, such as --url or --timeout")
			case noSecret && secretFile != "":
				return usageErrorf(cmd, "use either --secret-file or --no-secret")
			case noHeaders && len(req.GetTarget().GetHeaders()) > 0:
				return usageErrorf(cmd, "use either --header or --no-headers")
			}
			if err := readWebhookTarget(cmd.InOrStdin(), req.GetTarget(), secretFile); err != nil {
				return usageErrorf(cmd, "%v", err)
			}
			res, err := call(cmd.Context(), a, webhookUpdateService, adminv1connect.WebhookUpdateServiceClient.UpdateWebhook, req)
			if err != nil {
				return err
			}
			warnOfSingleRepository(cmd.ErrOrStderr(), req.GetName(), req.GetRepositories())
			warnOfUnsentActions(cmd.ErrOrStderr(), req.GetName(), req.GetRepositories(), req.GetActions())
			return a.showf(res, "updated webhook %s; try it with `pontoon webhook test %[1]s`", req.GetName())
		},
	}
	addWebhookFlags(cmd, given, &secretFile)
	f := cmd.Flags()
	f.StringVar(&given.Target.Url, "url", "", "the receiver's `URL`, or @FILE")
	f.BoolVar(&noSecret, "no-secret", false, "remove the secret, and stop signing requests")
	f.BoolVar(&noHeaders, "no-headers", false, "remove all custom headers")
	return cmd
}
