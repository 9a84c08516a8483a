package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

var tagBatchService = newService(adminv1connect.NewTagBatchServiceClient)

// deleteSeveralTags runs `tag delete` with more than one argument. It fails if a tag was kept or does not exist, after
// deleting the other tags.
func (a *app) deleteSeveralTags(cmd *cobra.Command, d deleteFlags, args []string) error {
	req, err := tagBatchOf(cmd, args)
	if err != nil {
		return err
	}
	var last *adminv1.RemoveTagsResponse
	var skipped []*adminv1.TagRemoval
	err = previewAndDelete(a, cmd, d, func(preview bool) (_ *adminv1.RemoveTagsResponse, err error) {
		req.Preview, req.Seen = preview, last.GetIndex()
		for _, r := range last.GetResults() { // delete only the tags that the preview showed as deletable
			if r.GetRemoved() == nil {
				skipped, req.Tags = append(skipped, r), slices.DeleteFunc(req.Tags, func(tag string) bool { return tag == r.GetTag() })
			}
		}
		if len(req.GetTags()) == 0 {
			return last, nil
		}
		last, err = call(cmd.Context(), a, tagBatchService.withTimeout(noTimeout), adminv1connect.TagBatchServiceClient.RemoveTags, req)
		if err == nil {
			last.Results = append(last.Results, skipped...)
		}
		return last, err
	}, func(w io.Writer, action string, res *adminv1.RemoveTagsResponse) {
		for _, r := range res.GetResults() {
			switch name := req.GetRepository() + ":" + r.GetTag(); {
			case r.GetMissing():
				verb.Say(w, "%s does not exist", name)
			case r.GetRemoved() == nil:
				verb.Say(w, "%s is kept: %s", name, r.GetError())
			default:
				writeDeletedTag(w, action, req.GetRepository(), r.GetRemoved())
				a.writeTrashOutcome(w, r.GetRemoved(), false, "tag restore "+name)
			}
		}
	})
	all := len(last.GetResults())
	wasRemoved := func(r *adminv1.TagRemoval) bool { return r.GetRemoved() != nil }
	if failed := len(slices.DeleteFunc(last.GetResults(), wasRemoved)); err == nil && failed > 0 {
		return &exitError{exitFailure, fmt.Errorf("%d of %d tags cannot be deleted", failed, all)}
	}
	return err
}

func tagBatchOf(cmd *cobra.Command, args []string) (*adminv1.RemoveTagsRequest, error) {
	hasSingleTagFlag := slices.ContainsFunc([]string{"permanent", "if-digest", olderThanFlag}, cmd.Flags().Changed)
	if hasSingleTagFlag || strings.Contains(strings.Join(args, ""), "*") {
		return nil, usageErrorf(cmd, "--permanent, --if-digest, --%s and patterns need a single argument", olderThanFlag)
	}
	req := &adminv1.RemoveTagsRequest{}
	for _, arg := range args {
		repository, tag, err := splitReference(cmd, arg, ":", "REPOSITORY:TAG")
		if err != nil {
			return nil, err
		}
		if req.GetRepository() != "" && req.GetRepository() != repository {
			return nil, usageErrorf(cmd, "got tags of %q and %q, expected tags of one repository", req.GetRepository(), repository)
		}
		req.Repository, req.Tags = repository, append(req.Tags, tag)
	}
	return req, nil
}
