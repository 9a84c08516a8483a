package cli

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type descriptionClient = adminv1connect.DescriptionServiceClient

var descriptionService = newService(adminv1connect.NewDescriptionServiceClient)

func newRepoShow(a *app) *cobra.Command {
	var readmeOnly bool
	cmd := &cobra.Command{
		Use: "show NAME", Short: "Show the description and README of a repository",
		Example: "  pontoon repo show team/app\n  pontoon repo show team/app --readme > README.md",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.GetDescriptionRequest{Repository: args[0]}
			res, err := call(cmd.Context(), a, descriptionService, descriptionClient.GetDescription, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				if !readmeOnly {
					verb.Say(w, "description: %s", cmp.Or(res.GetDescription(), "-"))
					if updated := res.GetUpdated(); updated != nil {
						verb.Say(w, "updated: %s by %s\n", a.formatTime(updated.GetTime()), imageText(updated.GetBy()))
					}
				}
				_, _ = io.WriteString(w, res.GetReadme()) // show returns write errors
			})
		},
	}
	cmd.Flags().BoolVar(&readmeOnly, "readme", false, "print only the README")
	return cmd
}

func newRepoUpdate(a *app) *cobra.Command {
	var description, readme string
	cmd := &cobra.Command{
		Use: "update NAME", Short: "Set the description or README of a repository",
		Long: "Set the description or README of a repository. This requires the permission to push every tag.\n\n" +
			"The description is one line of at most 256 characters. The README is Markdown of at most 64 KiB, in UTF-8, or in\n" +
			"UTF-16 with a byte order mark. An empty value removes the text.",
		Example: "  pontoon repo update team/app --description 'The checkout service' --readme README.md\n" +
			"  pontoon repo update team/app --readme ''",
		Args: exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.SetDescriptionRequest{Repository: args[0]}
			if !utf8.ValidString(description) {
				return usageErrorf(cmd, "--description: expected text in UTF-8")
			} else if cmd.Flags().Changed("description") {
				req.Description = &description
			}
			if cmd.Flags().Changed("readme") {
				text, err := readReadme(cmd, readme)
				if err != nil {
					return err
				}
				req.Readme = &text
			}
			if req.Description == nil && req.Readme == nil {
				return usageErrorf(cmd, "expected --description or --readme")
			}
			res, err := call(cmd.Context(), a, descriptionService, descriptionClient.SetDescription, req)
			if err != nil {
				return err
			}
			return a.showf(res, "%s: %s", args[0], map[bool]string{true: "updated", false: "unchanged"}[res.GetChanged()])
		},
	}
	cmd.Flags().StringVar(&description, "description", "", "one line of `TEXT` that lists show")
	cmd.Flags().StringVar(&readme, "readme", "", "the Markdown `FILE`, or - for standard input")
	return cmd
}

// readReadme returns a file as UTF-8, or "" if path is empty. The node checks the exact limit, after it has converted
// the line ends.
func readReadme(cmd *cobra.Command, path string) (string, error) {
	const maxFile, maxText = 1 << 20, 512 << 10
	if path == "" {
		return "", nil
	}
	file, err := yamlfile.Read(path, cmd.InOrStdin(), maxFile)
	if err != nil {
		return "", fmt.Errorf("--readme: %w", err)
	}
	switch text, err := io.ReadAll(yamlfile.UTF8(bytes.NewReader(file))); {
	case bytes.IndexByte(text, 0) >= 0:
		return "", usageErrorf(cmd, "--readme: %s is a binary file, or UTF-16 without a byte order mark: save it as UTF-8", path)
	case err != nil || !utf8.Valid(text):
		return "", usageErrorf(cmd, "--readme: %s is not valid UTF-8: save it as UTF-8", path)
	case len(text) > maxText:
		return "", usageErrorf(cmd, "--readme: %s has %d bytes, at most 64 KiB are accepted: shorten it and link to the full text",
			path, len(text))
	default:
		return string(text), nil
	}
}
