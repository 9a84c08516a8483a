package browse

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"
	"unicode"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// The verbs meet a real node in the script browse of cmd/pontoon.

const hostile = "a\x1b[2J\u202e\r\nb"

// node has a hostile text wherever a pusher can put one. It finds a tag only on its second page.
type node struct {
	adminv1connect.RepositoryServiceClient
	released bool
}

func outline() *adminv1.Outline {
	return &adminv1.Outline{ArtifactType: hostile, Platforms: []*adminv1.Platform{{Name: hostile, OsVersion: hostile, Digest: "d"}}}
}

func (n node) ListProjects(context.Context, *adminv1.ListProjectsRequest) (*adminv1.ListProjectsResponse, error) {
	if n.released {
		return nil, connect.NewError(connect.CodeUnimplemented, io.EOF)
	}
	return &adminv1.ListProjectsResponse{}, nil
}

func (node) ListTags(_ context.Context, req *adminv1.ListTagsRequest) (*adminv1.ListTagsResponse, error) {
	if req.GetPageToken() == "" {
		return &adminv1.ListTagsResponse{NextPageToken: "on", Unfinished: true, Filling: true}, nil
	}
	return &adminv1.ListTagsResponse{Tags: []*adminv1.Tag{{Name: "found", PushedBy: hostile, Outline: outline()}}}, nil
}

func (node) DescribeImage(context.Context, *adminv1.DescribeImageRequest) (*adminv1.DescribeImageResponse, error) {
	many, both := []string{hostile}, map[string]string{hostile: hostile}
	return &adminv1.DescribeImageResponse{
		Manifest: &adminv1.Manifest{PushedBy: hostile}, Outline: outline(), Annotations: both,
		Layers: []*adminv1.Layer{{CreatedBy: hostile}, {Title: hostile}}, Referrers: []*adminv1.Referrer{{ArtifactType: hostile, Platform: hostile}},
		Configuration: &adminv1.Configuration{
			Author: hostile, User: hostile, WorkingDirectory: hostile, Entrypoint: many, Command: many, Environment: many, Ports: many, Volumes: many, Labels: both,
			Chart: &adminv1.Chart{Name: hostile, Version: hostile, AppVersion: hostile, Description: hostile},
		},
	}, nil
}

func run(n node, build func(Program) *cobra.Command, args ...string) (string, error) {
	var out strings.Builder
	cmd := build(Program{Dial: func(context.Context) (Client, error) { return Client{n, n}, nil }, Frame: verb.Frame{
		CallTime: time.Hour, Exactly: cobra.ExactArgs, When: func(*timestamppb.Timestamp) string { return "-" },
		Show: func(_ proto.Message, text func(io.Writer)) error { text(&out); return nil },
		Columns: func(w io.Writer, head string, rows [][]string) {
			for _, row := range rows {
				verb.Say(w, "%s", strings.Join(row, " "))
			}
		},
		Pages: func(ctx context.Context, next func(context.Context, string) (string, error)) error {
			token, err := next(ctx, "")
			for token != "" && err == nil {
				token, err = next(ctx, token)
			}
			return err
		},
	}})
	cmd.SetArgs(args)
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	err := cmd.Execute()
	return out.String(), err
}

func TestTextOfImagesReachesTheTerminalAsPlainText(t *testing.T) {
	shown, failed := run(node{}, Program.ManifestShow, "a:b")
	listed, err := run(node{}, Program.TagList, "a", "--wide")
	for _, out := range []string{shown, listed} {
		if failed != nil || err != nil || !strings.Contains(out, "[2J") || strings.Contains(out, "\nb") ||
			strings.ContainsFunc(out, func(r rune) bool { return r != '\n' && !unicode.IsPrint(r) }) {
			t.Errorf("got %q, %v, %v", out, failed, err)
		}
	}
}

func TestASearchGoesOnAndSaysWhatMayBeMissing(t *testing.T) {
	if out, err := run(node{}, Program.TagList, "a", "--search", "f", "--limit", "1"); err != nil || !strings.Contains(out, "found") || !strings.Contains(out, "being built") {
		t.Errorf("got %q, %v", out, err)
	}
}

func TestANodeThatWouldPassOverFlagsIsAskedOnlyWithoutThem(t *testing.T) {
	for _, flag := range []string{"--search=f", "--sort=newest", "--wide", "--limit=1"} {
		if _, err := run(node{released: true}, Program.TagList, "a", flag); (err == nil) != (flag == "--limit=1") {
			t.Errorf("%s: got %v", flag, err)
		}
	}
}
