package producttest

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func applyExecutors(executors executorTable) {
	executors["apply"] = apply
	executors["apply-robot"] = applyRobot
	executors["apply-export"] = applyExport
}

func (c *call) applyObjects(ctx context.Context, req *adminv1.ApplyObjectsRequest) ([]string, error) {
	req.TakeOver, req.Force = true, true
	res, err := site.API(c.client, adminv1connect.NewObjectServiceClient).ApplyObjects(ctx, req)
	return changedObjects(res), err
}

// apply executes an operation of another feature.
func apply(ctx context.Context, c *call) ([]string, error) {
	if c.Kind == "set-cache" || c.Kind == "set-mirror" {
		if err := c.addRemote(ctx); err != nil {
			return nil, err
		}
	}
	deletes := strings.HasPrefix(c.Kind, "delete-") || (c.Kind == "set-member" && c.Role == "") ||
		(strings.HasSuffix(c.Kind, "-rule") && c.Repo == "")
	if !deletes {
		return c.applyObjects(ctx, &adminv1.ApplyObjectsRequest{Objects: objectsOf(c.Op)})
	}
	req := &adminv1.ApplyObjectsRequest{}
	for _, o := range objectsOf(c.Op) {
		const kindOffset = 10 // see Object.spec
		m := o.ProtoReflect()
		kind := m.WhichOneof(m.Descriptor().Oneofs().ByName("spec")).Number() - kindOffset
		req.Deletions = append(req.Deletions, &adminv1.ObjectRef{Kind: metav1.ObjectKind(kind), Name: o.GetName()})
	}
	return c.applyObjects(ctx, req)
}

// objectsOf returns the objects that an operation sets or deletes.
func objectsOf(op model.Op) []*adminv1.Object {
	inProject := func(name string) string { return strings.TrimPrefix(op.Project+"/"+name, "/") }
	o := &adminv1.Object{}
	if op.Kind == "exempt" {
		spec := &adminv1.ExemptionSpec{Id: "CVE-2026-0001", Reason: "test", Until: timestamppb.New(time.Now().Add(op.Duration()))}
		o.Name, o.Spec = strings.TrimSuffix(op.Repo, "**")+"test", &adminv1.Object_Exemption{Exemption: spec}
	}
	switch _, noun, _ := strings.Cut(op.Kind, "-"); noun {
	case "member":
		o.Name, o.Spec = inProject(op.Subject), &adminv1.Object_Member{Member: &adminv1.MemberSpec{Role: op.Role}}
	case "robot":
		o.Name, o.Spec = op.Name, &adminv1.Object_Robot{Robot: &adminv1.RobotSpec{Role: op.Role}}
	case "quota":
		o.Name, o.Spec = op.Project, &adminv1.Object_Quota{Quota: quotaOf(op)}
	case "protection":
		o.Name, o.Spec = inProject(op.Name), &adminv1.Object_ImmutableTags{ImmutableTags: protectionOf(op)}
		if op.Project == "" {
			o.Spec = &adminv1.Object_TagProtection{TagProtection: protectionOf(op)}
		}
	case "cache":
		o.Name, o.Spec = inProject("**"), &adminv1.Object_Cache{Cache: &adminv1.CacheSpec{
			Remote: op.Name, Upstream: op.Project, Allow: []string{op.Repo},
			Fresh: durationpb.New(0), KeepRemovedTags: op.Mode == "keep-removed-tags",
		}}
	case "mirror":
		o.Name, o.Spec = inProject("mirror"), &adminv1.Object_Mirror{Mirror: &adminv1.MirrorSpec{Rule: mirrorRuleOf(op)}}
	case "vulnerability-rule":
		rule := cmp.Or(editPolicy(op, nil).GetGates()...)
		o.Name, o.Spec = inProject("scanned"), &adminv1.Object_VulnerabilityRule{VulnerabilityRule: rule}
	case "signature-rule":
		p := editPolicy(op, nil)
		return []*adminv1.Object{
			{Name: inProject("release"), Spec: &adminv1.Object_Signer{Signer: cmp.Or(p.GetSigners()...)}},
			{Name: inProject("signed"), Spec: &adminv1.Object_SignatureRule{SignatureRule: cmp.Or(p.GetRequirements()...)}},
		}
	}
	return []*adminv1.Object{o}
}

func applyRobot(ctx context.Context, c *call) ([]string, error) {
	logins := c.logins[c.Site]
	if logins[c.Secret] == nil {
		secret, err := c.client.Command(ctx, "robot", "generate-secret")
		if err != nil {
			return nil, err
		}
		logins[c.Secret] = &login{c.Name, strings.TrimSpace(secret)}
	}
	objects := objectsOf(c.Op)
	objects[0].GetRobot().Secret = &adminv1.ObjectSecret{Value: &logins[c.Secret].secret}
	return c.applyObjects(ctx, &adminv1.ApplyObjectsRequest{Objects: objects})
}

// applyExport runs the commands, so that the objects also pass through the file format.
func applyExport(ctx context.Context, c *call) ([]string, error) {
	exported, err := c.client.Command(ctx, "export")
	if err != nil {
		return nil, err
	}
	path := filepath.Join(c.site.Dir, "export.yml")
	if err := os.WriteFile(path, []byte(exported), 0o600); err != nil {
		return nil, err
	}
	out, err := c.client.Command(ctx, "apply", "-f", path, "--take-over", "--keep-secrets", "--prune", "--yes", "-o", "json")
	if err != nil {
		return nil, err
	}
	res := &adminv1.ApplyObjectsResponse{}
	err = protojson.Unmarshal([]byte(out), res)
	if err != nil || c.Mode != "release" {
		return changedObjects(res), err
	}
	managed, err := c.release(ctx)
	return append(changedObjects(res), managed...), err
}

// release releases the default source, and returns the objects that it still manages.
func (c *call) release(ctx context.Context) (managed []string, _ error) {
	if _, err := c.client.Command(ctx, "apply", "--source", "default", "--release", "--yes"); err != nil {
		return nil, err
	}
	res, err := site.API(c.client, adminv1connect.NewObjectServiceClient).ListObjects(ctx, &adminv1.ListObjectsRequest{})
	for _, o := range res.GetObjects() {
		if o.GetSource() == "default" {
			managed = append(managed, o.GetName())
		}
	}
	return managed, err
}

func changedObjects(res *adminv1.ApplyObjectsResponse) (changed []string) {
	for _, change := range res.GetChanges() {
		if change.GetAction() != adminv1.ObjectAction_OBJECT_ACTION_TAKE_OVER {
			changed = append(changed, change.GetObject().GetName())
		}
	}
	return changed
}
