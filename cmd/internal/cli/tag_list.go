package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newTagList(a *app) *cobra.Command {
	var l listFlags
	var wide bool
	cmd := &cobra.Command{
		Use: "list REPOSITORY", Short: "List the tags of a repository",
		Example: "  pontoon tag list team/app\n" +
			"  pontoon tag list team/app --sort newest --limit 20 --wide\n" +
			"  pontoon tag list team/app --search rc",
		Args: exactArgs(1), PreRunE: nonEmptyFlags("search"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			out := &adminv1.ListTagsResponse{}
			out.Tags, err = readList(cmd, a, l, wide, func(order adminv1.Order, size int32, token string) ([]*adminv1.Tag, string, error) {
				if wide {
					size = min(size, widePageSize)
				}
				page, err := call(cmd.Context(), a, repositoryService, repositoryClient.ListTags, &adminv1.ListTagsRequest{
					Repository: args[0], Search: l.search, Order: order, Outlines: wide, PageSize: size, PageToken: token,
				})
				out.Repository, out.Verbs, out.Filling = page.GetRepository(), page.GetVerbs(), out.Filling || page.GetFilling()
				return page.GetTags(), page.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			if out.GetFilling() {
				verb.Warn(cmd.ErrOrStderr(), []string{"the time index is still being built after the upgrade, " +
					"so older tags may be missing: " +
					"use --sort name to list all tags"})
			}
			return a.show(out, func(w io.Writer) { a.writeTags(w, out.GetTags(), wide) })
		},
	}
	l.addTo(cmd, "name, name-descending, version, version-descending, newest or oldest")
	cmd.Flags().BoolVar(&wide, "wide", false,
		"also show kind, size, platforms, pulls, last pull, signatures and vulnerabilities (requires pull permission)")
	return cmd
}

// widePageSize is the page size with --wide. The node must read the configuration of each image within the timeout of one
// call.
const widePageSize = 100

func (a *app) writeTags(w io.Writer, tags []*adminv1.Tag, wide bool) {
	head, rows := "TAG\tDIGEST\tPUSHED\tBY", make([][]string, 0, len(tags))
	if wide {
		head += "\tKIND\tSIZE\tPLATFORMS\tPULLS\tPULLED\tSIGNED\tVULNERABILITIES"
	}
	for _, t := range tags {
		row := []string{t.GetName(), t.GetDigest(), a.formatTime(t.GetPushed()), imageText(t.GetPushedBy())}
		if o := t.GetOutline(); o != nil {
			var platforms []string
			for _, platform := range o.GetPlatforms() {
				platforms = append(platforms, imageText(platform.GetName()))
			}
			row = append(row, imageKind(o), imageSize(o), imageText(strings.Join(platforms, ",")),
				fmt.Sprint(o.GetPulls()), a.formatTime(o.GetLastPulled()),
				imageText(o.GetVerdict().GetSigned()), vulnerabilityCounts(o.GetVerdict()))
		}
		rows = append(rows, row)
	}
	a.writeTable(w, head, rows)
}

func imageKind(o *adminv1.Outline) string {
	return strings.ToLower(strings.TrimPrefix(o.GetKind().String(), "IMAGE_KIND_"))
}

func imageSize(o *adminv1.Outline) string {
	if o.GetPartial() {
		return "over " + units.Bytes(o.GetSize())
	}
	return units.Bytes(o.GetSize())
}

// vulnerabilityCounts formats the number of vulnerabilities by severity. It returns "none found" only if all platforms were
// scanned.
func vulnerabilityCounts(v *adminv1.TagVerdict) string {
	var words []string
	for _, severity := range []string{"critical", "high", "medium", "low", "negligible", "unknown"} {
		if n := v.GetFindings()[severity]; n > 0 {
			words = append(words, fmt.Sprint(n, " ", severity))
		}
	}
	if v.GetScanned() < v.GetPlatforms() {
		words = append(words, fmt.Sprintf("%d of %d scanned", v.GetScanned(), v.GetPlatforms()))
	} else if len(words) == 0 && v.GetScanned() > 0 {
		return "none found"
	}
	return verb.Cell(words...)
}
