package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/remote"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/proto/option"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// maxWebhookFileSize is the maximum size of a file with a URL, a secret or headers, in bytes.
const maxWebhookFileSize = 16 << 10

func newWebhookCreate(a *app) *cobra.Command {
	req, secretFile := &adminv1.CreateWebhookRequest{Target: &adminv1.WebhookTarget{}, Options: &adminv1.WebhookOptions{}}, ""
	nonEmpty := []string{"repositories", "action", "format", "secret-file", "header"}
	for _, o := range option.Webhook(req.GetOptions()) {
		if o.List != nil || o.Text != nil {
			nonEmpty = append(nonEmpty, o.Flag)
		}
	}
	cmd := &cobra.Command{
		Use: "create [PROJECT/]NAME URL", Short: "Create a webhook that sends a project's events to a URL",
		Long: "Create a webhook that sends a project's future events to a URL. " +
			"Without a project or --repositories, it applies to all repositories.\n" +
			"The webhook has your permissions, and stops if you are no longer an admin of its repositories.\n" +
			"If the URL or a header contains a secret, pass the whole value as @FILE, or as @- to read standard input.",
		Example: "  pontoon webhook create team/flux https://flux.example.com/hook/bed6d00b --secret-file token\n" +
			"  pontoon webhook create team/deploy https://ci.example.com/deploy --tag 'v*' --except-tag '*-rc*' --timeout 1m\n" +
			"  pontoon webhook create team/slack @slack-url.txt --format slack --action tag.push,finding.new\n" +
			"  pontoon webhook create team/chat @url.txt --repositories team/app --action tag --header @headers.txt",
		Args: exactArgs(2), PreRunE: nonEmptyFlags(nonEmpty...),
		RunE: func(cmd *cobra.Command, args []string) error {
			if strings.Contains(args[0], "://") { // names are recorded in the audit log, and a URL may be secret
				return usageErrorf(cmd, "expected the name first, then the URL")
			}
			req.Name, req.Target.Url = args[0], args[1]
			req.Repositories = cmp.Or(req.GetRepositories(), args[0][:strings.Index(args[0], "/")+1]+"**")
			if err := readWebhookTarget(cmd.InOrStdin(), req.GetTarget(), secretFile); err != nil {
				return usageErrorf(cmd, "%v", err)
			}
			if proto.Size(req.GetOptions()) == 0 {
				req.Options = nil
			}
			res, err := call(cmd.Context(), a, webhookService, webhookClient.CreateWebhook, req)
			if errors.Is(err, remote.ErrOptionIgnored) {
				return a.undoWebhookWithoutOptions(cmd.Context(), req.GetName(), req.GetOptions())
			}
			if err != nil {
				return err
			}
			req.Name = cmp.Or(res.GetName(), req.GetName())
			verb.Warn(cmd.ErrOrStderr(), res.GetWarnings())
			warnOfSingleRepository(cmd.ErrOrStderr(), req.GetName(), req.GetRepositories())
			warnOfUnsentActions(cmd.ErrOrStderr(), req.GetName(), req.GetRepositories(), req.GetActions())
			return a.showf(res, "created webhook %s for %s; try it with `pontoon webhook test %[1]s`", req.GetName(), req.GetRepositories())
		},
	}
	addWebhookFlags(cmd, req, &secretFile)
	return cmd
}

// warnOfSingleRepository warns if a webhook's pattern looks like the name of a project.
func warnOfSingleRepository(w io.Writer, name, repositories string) {
	if repositories != "" && !strings.ContainsAny(repositories, "/*") {
		verb.Say(w, "warning: %s matches only the repository with exactly that name. For the whole project, "+
			"run `pontoon webhook update %s --repositories '%[1]s/**'`", repositories, name)
	}
}

// warnOfUnsentActions prints meta.WebhookWarning. Without repositories, it assumes the widest pattern that the name allows.
func warnOfUnsentActions(w io.Writer, name, repositories string, actions []string) {
	repositories = cmp.Or(repositories, name[:strings.Index(name, "/")+1]+"**")
	if warning := meta.WebhookWarning(repositories, actions); warning != "" {
		verb.Say(w, "warning: webhook %s: %s", name, warning)
	}
}

// addWebhookFlags adds the flags that `webhook create` and `webhook update` share.
func addWebhookFlags(cmd *cobra.Command, req *adminv1.CreateWebhookRequest, secretFile *string) {
	f := cmd.Flags()
	f.StringVar(&req.Repositories, "repositories", "", "send events only for this repository or `PATTERN` in the project")
	f.StringSliceVar(&req.Actions, "action", nil,
		"the actions to send: those of pontoon events, anomaly.alert, scan.complete, manifest.pull or blob.pull (default tag.push)")
	f.StringVar(&req.Format, "format", "cloudevents", "the payload format: cloudevents, distribution, harbor, slack or teams")
	f.StringVar(secretFile, "secret-file", "", "sign each request with the key in this `FILE`, or - for standard input")
	f.StringArrayVar(&req.Target.Headers, "header", nil, "add a request header: 'Name: value', or @FILE with one header per line")
	addOptionFlags(cmd, option.Webhook(req.GetOptions()))
}

// undoWebhookWithoutOptions deletes a webhook that a node of an earlier release created without its options.
func (a *app) undoWebhookWithoutOptions(ctx context.Context, name string, options *adminv1.WebhookOptions) error {
	flags := formatOptionFlags(option.Webhook(options))
	problem := fmt.Sprintf("the node's release does not support these options (%s): upgrade the cluster first", flags)
	if _, err := call(ctx, a, webhookService, webhookClient.RemoveWebhook, &adminv1.RemoveWebhookRequest{Name: name}); err != nil {
		return fmt.Errorf("%s. The webhook was created without them: run `pontoon webhook delete %s`: %w", problem, name, err)
	}
	return errors.New(problem)
}

// readWebhookTarget replaces each @FILE in t with the contents of the file, and reads the secret from secretFile.
func readWebhookTarget(in io.Reader, t *adminv1.WebhookTarget, secretFile string) (err error) {
	if t.Url, err = valueOrFile(in, "URL", t.GetUrl()); err == nil && secretFile != "" {
		t.Secret, err = valueOrFile(in, "--secret-file", "@"+secretFile)
	}
	var headers []string
	for i := 0; err == nil && i < len(t.GetHeaders()); i++ {
		if _, value, _ := strings.Cut(t.GetHeaders()[i], ":"); strings.HasPrefix(strings.TrimSpace(value), "@") {
			return errors.New("--header: only a whole header can be read from a file: " +
				"put the line `Name: value` in the file, and use --header @FILE")
		}
		var text string
		text, err = valueOrFile(in, "--header", t.GetHeaders()[i])
		headers = append(headers, strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' })...)
	}
	t.Headers = headers
	return err
}

// valueOrFile returns given, or the contents of a file if given is @FILE or @-. Its errors omit the path, because the
// user may have passed the secret instead by mistake.
func valueOrFile(in io.Reader, label, given string) (string, error) {
	path, isFile := strings.CutPrefix(given, "@")
	if !isFile {
		return given, nil
	}
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return "", fmt.Errorf("%s: %w", label, errors.Unwrap(err))
		}
		defer f.Close()
		in = f
	}
	body, err := io.ReadAll(io.LimitReader(yamlfile.UTF8(in), maxWebhookFileSize+1))
	text := strings.TrimSpace(string(body))
	switch {
	case err != nil:
		return "", fmt.Errorf("%s: %w", label, err)
	case text == "":
		return "", fmt.Errorf("%s: the file is empty", label)
	case len(body) > maxWebhookFileSize, strings.ContainsAny(text, "\x00\ufffd"):
		return "", fmt.Errorf("%s: expected a file of at most %d bytes of text: save it as UTF-8", label, maxWebhookFileSize)
	}
	return text, nil
}
