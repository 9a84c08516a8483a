package producttest

import (
	"context"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func protectionExecutors(executors executorTable) {
	executors["set-protection"] = func(ctx context.Context, c *call) ([]string, error) {
		if c.Project == "" {
			return c.replaceProtection(ctx, protectionOf(c.Op))
		}
		req := &adminv1.SetProjectProtectionRequest{Project: c.Project, Protection: protectionOf(c.Op)}
		return done(c.projects().SetProjectProtection(ctx, req))
	}
	executors["delete-protection"] = func(ctx context.Context, c *call) ([]string, error) {
		if c.Project == "" {
			return c.replaceProtection(ctx)
		}
		return done(c.projects().RemoveProjectProtection(ctx, &adminv1.RemoveProjectProtectionRequest{Project: c.Project, Name: c.Name}))
	}
}

func protectionOf(op model.Op) *metav1.Protection {
	p := op.Protection()
	return &metav1.Protection{
		Name: op.Name, Repositories: []string{p.Repos}, Tags: []string{p.Tags}, ExceptTags: strings.Fields(p.ExceptTag),
		Move: strings.Fields(p.Move), Delete: strings.Fields(p.Delete),
	}
}

func (c *call) replaceProtection(ctx context.Context, with ...*metav1.Protection) ([]string, error) {
	return c.editAccessFile(ctx, "protect", func(p *metav1.Policy) {
		p.Protections = slices.DeleteFunc(p.Protections, func(old *metav1.Protection) bool { return old.GetName() == c.Name })
		p.Protections = append(p.Protections, with...)
	})
}
