package cli

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"
	"unicode"

	"connectrpc.com/connect"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// The script browse.txtar runs these commands against a real node.

const hostile = "a\x1b[2J\u202e\r\nb"

// hostileNode returns terminal control sequences in every field that a pusher controls. Its only tag is on the second page.
type hostileNode struct {
	adminv1connect.RepositoryServiceClient
	released bool
}

func hostileOutline() *adminv1.Outline {
	return &adminv1.Outline{ArtifactType: hostile, Platforms: []*adminv1.Platform{{Name: hostile, OsVersion: hostile, Digest: "d"}}}
}

func (n hostileNode) ListProjects(context.Context, *adminv1.ListProjectsRequest) (*adminv1.ListProjectsResponse, error) {
	if n.released {
		return nil, connect.NewError(connect.CodeUnimplemented, io.EOF)
	}
	return &adminv1.ListProjectsResponse{}, nil
}

func (hostileNode) ListTags(_ context.Context, req *adminv1.ListTagsRequest) (*adminv1.ListTagsResponse, error) {
	if req.GetPageToken() == "" {
		return &adminv1.ListTagsResponse{NextPageToken: "on", Unfinished: true, Filling: true}, nil
	}
	return &adminv1.ListTagsResponse{Tags: []*adminv1.Tag{{Name: "found", PushedBy: hostile, Outline: hostileOutline()}}}, nil
}

func (hostileNode) DescribeImage(context.Context, *adminv1.DescribeImageRequest) (*adminv1.DescribeImageResponse, error) {
	many, both := []string{hostile}, map[string]string{hostile: hostile}
	return &adminv1.DescribeImageResponse{
		Manifest: &adminv1.Manifest{PushedBy: hostile}, Outline: hostileOutline(), Annotations: both,
		Layers: []*adminv1.Layer{{CreatedBy: hostile}, {Title: hostile}}, Referrers: []*adminv1.Referrer{{ArtifactType: hostile, Platform: hostile}},
		Configuration: &adminv1.Configuration{
			Author: hostile, User: hostile, WorkingDirectory: hostile, Entrypoint: many, Command: many, Environment: many, Ports: many, Volumes: many, Labels: both,
			Chart: &adminv1.Chart{Name: hostile, Version: hostile, AppVersion: hostile, Description: hostile},
		},
	}, nil
}

func (n hostileNode) run(t *testing.T, args ...string) (string, error) {
	var out strings.Builder
	a := newTestApp(&out)
	a.out, a.printer = &out, compactPrinter{a.printer, " ", time.DateOnly} // the commands must not rely on escaping
	useConnection(a, connection{client: n})
	err := a.execute(t.Context(), args)
	return out.String(), err
}

func TestImageMetadataIsPrintedWithoutControlCharacters(t *testing.T) {
	shown, failed := hostileNode{}.run(t, "manifest", "show", "a:b")
	listed, err := hostileNode{}.run(t, "tag", "list", "a", "--wide")
	for _, out := range []string{shown, listed} {
		if failed != nil || err != nil || !strings.Contains(out, "[2J") || strings.Contains(out, "\nb") ||
			strings.ContainsFunc(out, func(r rune) bool { return r != '\n' && !unicode.IsPrint(r) }) {
			t.Errorf("got %q, %v, %v", out, failed, err)
		}
	}
}

func TestTagSearchPaginatesAndWarnsOfIncompleteIndex(t *testing.T) {
	if out, err := (hostileNode{}).run(t, "tag", "list", "a", "--search", "f", "--limit", "1"); err != nil || !strings.Contains(out, "found") || !strings.Contains(out, "being built") {
		t.Errorf("got %q, %v", out, err)
	}
}

func TestTagListRejectsFlagsThatOldNodeIgnores(t *testing.T) {
	for _, flag := range []string{"--search=f", "--sort=newest", "--wide", "--limit=1"} {
		if _, err := (hostileNode{released: true}).run(t, "tag", "list", "a", flag); (err == nil) != (flag == "--limit=1") {
			t.Errorf("%s: got %v", flag, err)
		}
	}
}
