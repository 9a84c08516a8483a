package cli

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newManifestShow(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show REPOSITORY:TAG|REPOSITORY@DIGEST", Short: "Show the layers, configuration and referrers of an image",
		Long: "Show an image's platforms or layers, the images that share them, " +
			"its configuration, and its signatures, SBOMs and other referrers.\n" +
			"For the layers of one platform, use that platform's digest. " +
			"This command requires pull permission, but is not counted as a pull.",
		Example: "  pontoon manifest show team/app:v1\n  pontoon manifest show team/app@sha256:... -o json | jq '.configuration.labels'",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			name, digest, _ := strings.Cut(args[0], "@")
			name, tag, _ := strings.Cut(name, ":")
			if cmp.Or(digest, tag) == "" || strings.Contains(tag, "/") || strings.Contains(args[0], "@") != strings.Contains(digest, ":") {
				return usageErrorf(cmd, "got %.200q, expected REPOSITORY:TAG or REPOSITORY@DIGEST, without a host", args[0])
			}
			res, err := call(cmd.Context(), a, browseService, browseClient.DescribeImage,
				&adminv1.DescribeImageRequest{Repository: name, Reference: cmp.Or(digest, tag)})
			if err != nil {
				return err
			}
			verb.Warn(cmd.ErrOrStderr(), res.GetGaps())
			return a.show(res, func(w io.Writer) {
				a.writeImageProperties(w, name, res)
				a.writeImageContents(w, res)
			})
		},
	}
}

func (a *app) writeImageProperties(w io.Writer, repository string, res *adminv1.DescribeImageResponse) {
	var rows [][]string
	addProperty := func(name string, values ...string) {
		for _, value := range values {
			if value != "" && value != "-" {
				rows, name = append(rows, []string{name, imageText(value)}), ""
			}
		}
	}
	m, o, c := res.GetManifest(), res.GetOutline(), res.GetConfiguration()
	addProperty("tags", verb.Cell(m.GetTags()...))
	addProperty("type", cmp.Or(o.GetArtifactType(), o.GetMediaType()))
	addProperty("size", imageSize(o))
	if o.GetKind() == adminv1.ImageKind_IMAGE_KIND_IMAGE {
		addProperty("platform", o.GetPlatforms()[0].GetName())
	}
	addProperty("pushed", a.formatTime(m.GetPushed()))
	addProperty("pushed by", m.GetPushedBy())
	addProperty("last pulled", a.formatTime(o.GetLastPulled()))
	addProperty("signatures", o.GetVerdict().GetSigned())
	addProperty("signers", o.GetVerdict().GetSigners()...)
	addProperty("vulnerabilities", vulnerabilityCounts(o.GetVerdict()))
	addProperty("protections", res.GetTag().GetProtections()...)
	if o.GetEncrypted() {
		addProperty("layers", meta.ReasonEncrypted)
	}
	if o.GetPinned() {
		addProperty("pinned", "yes")
	}
	addProperty("attached to", m.GetSubject())
	for _, index := range res.GetIndexes() {
		addProperty("in index", strings.TrimSpace(index.GetDigest()+" "+strings.Join(index.GetTags(), ", ")))
	}
	addProperty("chart", strings.TrimSpace(c.GetChart().GetName()+" "+c.GetChart().GetVersion()), c.GetChart().GetDescription())
	addProperty("app version", c.GetChart().GetAppVersion())
	addProperty("model", strings.TrimSpace(c.GetModel().GetName()+" "+c.GetModel().GetVersion()), c.GetModel().GetDescription())
	addProperty("format", c.GetModel().GetFormat())
	addProperty("parameters", c.GetModel().GetParameters())
	addProperty("licenses", c.GetModel().GetLicenses()...)
	addProperty("created", a.formatTime(c.GetCreated()))
	addProperty("author", c.GetAuthor())
	addProperty("entrypoint", quoteArguments(c.GetEntrypoint()))
	addProperty("command", quoteArguments(c.GetCommand()))
	addProperty("user", c.GetUser())
	addProperty("directory", c.GetWorkingDirectory())
	addProperty("ports", verb.Cell(c.GetPorts()...))
	addProperty("volumes", c.GetVolumes()...)
	addProperty("environment", c.GetEnvironment()...)
	addProperty("labels", sortedPairs(c.GetLabels())...)
	addProperty("annotations", sortedPairs(res.GetAnnotations())...)
	a.writeTable(w, imageKind(o)+"\t"+repository+"@"+m.GetDigest(), rows)
}

func quoteArguments(all []string) string {
	if len(all) == 0 {
		return ""
	}
	return fmt.Sprintf("%q", all)
}

func sortedPairs(all map[string]string) (out []string) {
	for _, key := range slices.Sorted(maps.Keys(all)) {
		out = append(out, key+"="+all[key])
	}
	return out
}

// writeImageContents writes a table each for the platforms, layers and referrers of an image. It omits empty tables.
func (a *app) writeImageContents(w io.Writer, res *adminv1.DescribeImageResponse) {
	table := func(head string, rows [][]string) {
		if len(rows) > 0 {
			verb.Say(w, "")
			a.writeTable(w, head, rows)
		}
	}
	var platforms, layers [][]string
	for _, platform := range res.GetOutline().GetPlatforms() {
		if platform.GetDigest() != res.GetManifest().GetDigest() {
			platforms = append(platforms, []string{
				imageText(platform.GetName() + " " + platform.GetOsVersion()),
				platform.GetDigest(),
				storedSize(platform),
			})
		}
	}
	table("PLATFORM\tDIGEST\tSIZE", platforms)
	for _, l := range res.GetLayers() {
		layers = append(layers, []string{
			l.GetDigest(),
			storedSize(l),
			sharingImages(l),
			imageText(meta.Line(cmp.Or(l.GetCreatedBy(), l.GetTitle()), 100)),
		})
	}
	table("LAYER\tSIZE\tSHARED WITH\tMADE BY", layers)
	if n := res.GetUnlistedLayers(); n > 0 {
		verb.Say(w, "and %s", verb.Count(n, "more layer"))
	}
	table("ATTACHED\tDIGEST\tTYPE\tSIZE\tPUSHED\tTO", a.referrerRows(res.GetReferrers(), ""))
	if res.GetMoreReferrers() {
		verb.Say(w, "and more: run `pontoon manifest list` to see all")
	}
}

func storedSize(part interface {
	GetSize() int64
	GetAbsent() bool
}) string {
	if part.GetAbsent() {
		return "not here"
	}
	return units.Bytes(part.GetSize())
}

func sharingImages(l *adminv1.Layer) string {
	var names []string
	for _, s := range l.GetSharedWith() {
		name := s.GetRepository() + ":" + s.GetTag()
		if s.GetTag() == "" {
			name = fmt.Sprintf("%s@%.19s", s.GetRepository(), s.GetDigest())
		}
		names = append(names, name)
	}
	names = slices.Compact(names)
	if l.GetMoreSharers() {
		names = append(names, "and more")
	}
	return verb.Cell(names...)
}

func (a *app) referrerRows(all []*adminv1.Referrer, indent string) (rows [][]string) {
	for _, r := range all {
		rows = append(rows, []string{
			indent + r.GetKind(),
			r.GetDigest(),
			imageText(r.GetArtifactType()),
			units.Bytes(r.GetSize()),
			a.formatTime(r.GetPushed()),
			imageText(r.GetPlatform()),
		})
		rows = append(rows, a.referrerRows(r.GetReferrers(), indent+"  ")...)
	}
	return rows
}

// imageText formats untrusted text from an image as plain text on one line, or "-" if it is empty.
func imageText(text string) string { return cmp.Or(meta.Line(text, 8192), "-") }
