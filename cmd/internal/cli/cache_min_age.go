package cli

import (
	"cmp"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/objectfile"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type minAgeClient = adminv1connect.MinAgeServiceClient

var minAgeService = newService(adminv1connect.NewMinAgeServiceClient)

func newCacheWaiting(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "waiting [PREFIX]", Short: "List the images that have not reached the minimum age of their cache",
		Long: "List the images that a pull-through cache with --min-age does not serve yet. " +
			"PREFIX is a cache, a repository or a pattern.",
		Example: "  pontoon cache waiting\n  pontoon cache waiting hub/library/alpine", Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			patterns := []string{optionalArg(args)}
			if len(args) > 0 && objectfile.CachePattern(args[0]) != args[0] {
				patterns = []string{strings.TrimSuffix(args[0], "/"), objectfile.CachePattern(args[0])}
			}
			all := &adminv1.ListWaitingImagesResponse{}
			for _, pattern := range patterns {
				req := &adminv1.ListWaitingImagesRequest{Repositories: pattern}
				res, err := call(cmd.Context(), a, minAgeService, minAgeClient.ListWaitingImages, req)
				if err != nil {
					return err
				}
				all.Images, all.Truncated = append(all.Images, res.GetImages()...), all.GetTruncated() || res.GetTruncated()
			}
			return a.show(all, func(w io.Writer) {
				var rows [][]string
				for _, image := range all.GetImages() {
					rows = append(rows, []string{
						image.GetRepository() + "@" + image.GetDigest(),
						verb.Cell(image.GetTags()...),
						a.formatTime(image.GetFirstSeen()),
						a.formatTime(image.GetUntil()),
					})
				}
				a.writeTable(w, "IMAGE\tTAGS\tFIRST SEEN\tWAITS UNTIL", rows)
				if all.GetTruncated() {
					verb.Warn(w, []string{"more images are waiting: specify a repository or a narrower pattern"})
				}
			})
		},
	}
}

func newCacheRelease(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "release " + formTag + "|" + formDigest,
		Short: "Serve a waiting image before it reaches the minimum age",
		Long: "Serve an image, with its platforms, before it reaches the minimum age of its pull-through cache. " +
			"A tag selects the newest\n" +
			"digest that the cache has seen for it. To release exactly the image that you checked, specify its digest.",
		Example: "  pontoon cache release hub/library/alpine:3\n  pontoon cache release hub/library/alpine@sha256:...",
		Args:    rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			image, err := parseReference(cmd, args[0], formTag, formDigest)
			if err != nil {
				return err
			}
			req := &adminv1.ReleaseImageRequest{Repository: image.repository, Reference: cmp.Or(image.digest, image.tag)}
			res, err := call(cmd.Context(), a, minAgeService, minAgeClient.ReleaseImage, req)
			if err != nil {
				return err
			}
			return a.showf(res, "released %s@%s", image.repository, res.GetDigest())
		},
	}
}
