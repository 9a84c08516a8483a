package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"

	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Every resource has these computed attributes.
const (
	idAttribute      = "id"
	managerAttribute = "managed_by"
)

// objectResource implements the resource of a kind.
type objectResource struct {
	kind kind
	// client is nil while the provider's settings are unknown.
	client *client
	run    *runState
}

var _ interface {
	resource.ResourceWithConfigure
	resource.ResourceWithValidateConfig
	resource.ResourceWithModifyPlan
	resource.ResourceWithImportState
} = (*objectResource)(nil)

func (r *objectResource) typeName() string { return "pontoon_" + r.kind.name }

func (r *objectResource) Metadata(_ context.Context, _ resource.MetadataRequest, res *resource.MetadataResponse) {
	res.TypeName = r.typeName()
}

func (r *objectResource) Schema(_ context.Context, _ resource.SchemaRequest, res *resource.SchemaResponse) {
	attributes := schemaOf(r.kind.attributes(), true)
	attributes[idAttribute] = schema.StringAttribute{Computed: true, MarkdownDescription: "The object's name, which is also its import ID."}
	attributes[managerAttribute] = schema.StringAttribute{
		Computed:            true,
		MarkdownDescription: "The source that manages the object, or empty if none does.",
	}
	if r.kind.canStop() {
		attributes[stoppedAttribute] = schema.StringAttribute{Computed: true, MarkdownDescription: docStopped}
	}
	res.Schema = schema.Schema{Attributes: attributes, MarkdownDescription: r.kind.doc}
}

func (r *objectResource) Configure(_ context.Context, req resource.ConfigureRequest, _ *resource.ConfigureResponse) {
	r.client, _ = req.ProviderData.(*client)
}

func (r *objectResource) ValidateConfig(_ context.Context, req resource.ValidateConfigRequest, res *resource.ValidateConfigResponse) {
	config := valuesOf(req.Config.Raw)
	if _, err := r.kind.decode(config); err != nil {
		r.report(&res.Diagnostics, "validate", "", err)
	}
	for _, a := range r.kind.attributes() {
		if a.is(config[a.name], imported) || a.is(config[a.name], changed) {
			res.Diagnostics.AddAttributeError(path.Root(a.name), "The secret is not known",
				"The value comes from a resource whose secret was imported, and the registry never returns secrets. "+
					"Supply the secret itself.")
		}
		for _, warning := range a.warningsOf(config[a.name]) {
			res.Diagnostics.AddAttributeWarning(path.Root(a.name), "Ambiguous value", units.Escape(warning))
		}
	}
}

func (r *objectResource) Create(ctx context.Context, req resource.CreateRequest, res *resource.CreateResponse) {
	o, state, err := r.desired(valuesOf(req.Config.Raw), valuesOf(req.Plan.Raw))
	if err == nil {
		err = r.checkNameIsFree(ctx, o.GetName())
	}
	if err == nil {
		create := &adminv1.ApplyObjectsRequest{Objects: []*adminv1.Object{o}, CreateOnly: true}
		err = r.write(ctx, create, state, res.Private, &res.Diagnostics)
	}
	if err != nil {
		r.report(&res.Diagnostics, "create", o.GetName(), err)
		return
	}
	res.State.Raw = state.as(req.Plan.Raw.Type())
}

// checkNameIsFree returns errExists if an object exists. create_only is not enough, because a retry omits it.
func (r *objectResource) checkNameIsFree(ctx context.Context, name string) error {
	existing, err := r.client.find(ctx, r.kind, name)
	switch {
	case existing != nil:
		return errExists
	case connect.CodeOf(err) == connect.CodePermissionDenied: // the server decides whether the caller may create it
		return nil
	}
	return err
}

// renamedFrom returns the deletion that completes a renaming, or nil if the name is new or unchanged.
func (r *objectResource) renamedFrom(previous, name string) []*adminv1.ObjectRef {
	if previous == "" || previous == name {
		return nil
	}
	return []*adminv1.ObjectRef{{Kind: r.kind.id, Name: previous}}
}

// Update takes the object over. The plan has shown that as a change of managed_by.
func (r *objectResource) Update(ctx context.Context, req resource.UpdateRequest, res *resource.UpdateResponse) {
	config, prior, state := valuesOf(req.Config.Raw), valuesOf(req.State.Raw), valuesOf(req.Plan.Raw)
	var o *adminv1.Object
	err := r.keepIgnored(ctx, config, prior, state)
	if err == nil {
		o, state, err = r.desired(config, state)
	}
	name := textOf(valuesOf(req.Plan.Raw)[idAttribute])
	update := &adminv1.ApplyObjectsRequest{Objects: []*adminv1.Object{o}, TakeOver: true}
	update.Deletions = r.renamedFrom(textOf(prior[idAttribute]), name)
	if err == nil && len(update.GetDeletions()) > 0 {
		update.CreateOnly = true
		err = r.checkNameIsFree(ctx, name)
	}
	if err == nil {
		err = r.write(ctx, update, state, res.Private, &res.Diagnostics)
	}
	if err != nil {
		r.report(&res.Diagnostics, "update", name, err)
		return
	}
	res.State.Raw = state.as(req.Plan.Raw.Type())
}

func (r *objectResource) Delete(ctx context.Context, req resource.DeleteRequest, res *resource.DeleteResponse) {
	state := valuesOf(req.State.Raw)
	name := textOf(state[idAttribute])
	defer r.run.forget(r.kind, name)
	deleted, err := r.client.apply(ctx, r.deletionRequest(name))
	r.warn(&res.Diagnostics, name, deleted.GetWarnings()...)
	if err == nil && r.changeIn(deleted) == nil {
		err = r.checkAbsent(ctx, state)
	}
	if err != nil {
		r.report(&res.Diagnostics, "delete", name, err)
	}
}

func (r *objectResource) deletionRequest(name string) *adminv1.ApplyObjectsRequest {
	// A project's last admin is destroyed before the project. Force would also allow losing the last registry-wide admin, so it
	// is limited to the objects that can only be admins of a project.
	force := r.kind.id == memberKind.id || (r.kind.id == robotKind.id && strings.Contains(name, "/"))
	return &adminv1.ApplyObjectsRequest{Deletions: []*adminv1.ObjectRef{{Kind: r.kind.id, Name: name}}, TakeOver: true, Force: force}
}

// checkAbsent follows a deletion that changed nothing. The server also ignores the deletion of an object that the caller may not
// see, for example because the same apply has deleted the caller's membership. A dry run of its creation distinguishes the cases.
func (r *objectResource) checkAbsent(ctx context.Context, state values) error {
	o, err := r.kind.decode(state)
	if err != nil {
		return err
	}
	_, err = r.client.apply(ctx, &adminv1.ApplyObjectsRequest{Objects: []*adminv1.Object{o}, DryRun: true})
	switch rejected := len(problemsOf(err)) > 0; {
	case connect.CodeOf(err) == connect.CodePermissionDenied, rejected && r.kind.id == projectKind.id:
		// A project's name is reported as taken.
		return fmt.Errorf("it may still exist, but %s has no permission for it: apply again with an account that has", r.client.username)
	case rejected: // for example, its remote has been deleted too
		return nil
	}
	return err
}

// keepIgnored copies the planned values of the attributes in lifecycle.ignore_changes to config. Terraform does that for a plan,
// but not for an update. They are the attributes for which config leads to another plan.
func (r *objectResource) keepIgnored(ctx context.Context, config, prior, plan values) error {
	unignored, err := r.plan(ctx, config, prior, true)
	for name, v := range unignored {
		if !v.Equal(plan[name]) {
			config[name] = plan[name]
		}
	}
	return err
}

// desired returns the object to send, and the planned values with the generated secrets. The object comes from the
// configuration: the plan may have a placeholder for a secret, or a default that no longer fits the other attributes.
func (r *objectResource) desired(send, state values) (*adminv1.Object, values, error) {
	o, err := r.kind.decode(send)
	if err != nil {
		return nil, nil, err
	}
	for _, a := range r.kind.bind(o) {
		if a.generate != nil && !state[a.name].IsKnown() {
			state[a.name] = textValue(a.generate())
		}
		if a.secret != nil && send[a.name].IsNull() {
			send[a.name] = state[a.name]
		}
	}
	o, err = r.kind.decode(send)
	return o, state, err
}

// write applies the request's object, and sets the computed attributes in state.
func (r *objectResource) write(
	ctx context.Context, req *adminv1.ApplyObjectsRequest, state values, private privateState, diags *diag.Diagnostics,
) error {
	written := req.GetObjects()[0]
	defer r.run.forget(r.kind, written.GetName())
	res, err := r.client.apply(ctx, req)
	if err != nil {
		return err
	}
	r.warn(diags, written.GetName(), res.GetWarnings()...)
	if change := r.changeIn(res); change.GetAfter() != nil { // not the deletion of a renamed rule
		written = change.GetAfter()
	}
	if !state[idAttribute].IsKnown() {
		state[idAttribute] = textValue(written.GetName())
	}
	state[managerAttribute] = textValue(r.client.source)
	for _, a := range r.kind.bind(written) {
		if a.secret != nil {
			diags.Append(saveFingerprint(ctx, private, a)...)
		}
	}
	return nil
}

// changeIn returns the change of the resource's object, or nil if it is unchanged. Other objects may change with it.
func (r *objectResource) changeIn(res *adminv1.ApplyObjectsResponse) *adminv1.ObjectChange {
	for _, change := range res.GetChanges() {
		if change.GetObject().GetKind() == r.kind.id {
			return change
		}
	}
	return nil
}

func (r *objectResource) ImportState(ctx context.Context, req resource.ImportStateRequest, res *resource.ImportStateResponse) {
	o, err := r.client.find(ctx, r.kind, req.ID)
	if err == nil && o == nil {
		err = fmt.Errorf("it does not exist, or you may not view it. An import ID looks like %s; `pontoon export` lists all objects",
			r.kind.example)
	}
	if err != nil {
		r.report(&res.Diagnostics, "import", req.ID, err)
		return
	}
	state := r.kind.encode(o)
	state[idAttribute], state[managerAttribute] = textValue(o.GetName()), textValue(r.client.managerOf(o))
	r.kind.setStopped(state, o.GetStopped())
	res.State.Raw = state.as(res.State.Raw.Type())
	if slices.ContainsFunc(r.kind.attributes(), func(a attribute) bool { return a.generate != nil && a.is(state[a.name], imported) }) {
		res.Diagnostics.AddWarning("The secret cannot be imported", fmt.Sprintf(
			"%s keeps its secret, but the attribute secret has only a placeholder. Do not pass that attribute to other resources.",
			units.Escape(o.GetName())))
	}
}
