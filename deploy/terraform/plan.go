package main

import (
	"context"
	"encoding/json"
	"maps"
	"slices"

	"connectrpc.com/connect"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Read replaces the values in the state that differ from the stored object. The others keep their spelling.
func (r *objectResource) Read(ctx context.Context, req resource.ReadRequest, res *resource.ReadResponse) {
	if r.client == nil {
		res.Diagnostics.AddWarning("Drift is not detected",
			"The settings of the Pontoon provider are not known yet, so its resources are not refreshed.")
		return
	}
	state := valuesOf(req.State.Raw)
	name := textOf(state[idAttribute])
	stored, err := r.client.find(ctx, r.kind, name)
	if err == nil && stored == nil {
		res.State.RemoveResource(ctx)
		return
	}
	if err == nil {
		err = r.refresh(ctx, state, stored, res.Private, &res.Diagnostics)
	}
	if err != nil {
		r.report(&res.Diagnostics, "read", name, err)
		return
	}
	res.State.Raw = state.as(req.State.Raw.Type())
}

func (r *objectResource) refresh(
	ctx context.Context, state values, stored *adminv1.Object, private privateState, diags *diag.Diagnostics,
) error {
	previous, _ := r.kind.canonical(state) // an invalid value differs, and is replaced
	current := r.kind.encode(stored)
	state[managerAttribute] = textValue(r.client.managerOf(stored))
	r.refreshStopped(state, stored, diags)
	for _, a := range r.kind.bind(stored) {
		v, next := state[a.name], current[a.name]
		switch {
		case a.identifies:
			continue
		case v.IsNull(): // an absent object, or an attribute that is newer than the state
			state[a.name] = next
			continue
		case a.secret == nil:
			if previous[a.name].Equal(next) {
				continue
			}
		case a.is(v, imported) && a.generate != nil && *a.secret == nil: // it was revoked, so the next apply generates one
			state[a.name] = a.placeholder(changed)
			continue
		case a.is(v, imported):
			state[a.name] = next
			continue
		case a.is(v, changed):
			continue
		case isEmpty(v) != (*a.secret == nil):
			state[a.name] = a.placeholder(changed)
			continue
		case (*a.secret).GetFingerprint() == "": // there is no secret, or the caller may only review the object
			continue
		case savedFingerprint(ctx, private, a) == (*a.secret).GetFingerprint():
			continue
		case a.generate != nil && savedFingerprint(ctx, private, a) != "": // a robot's secret still works during an overlap
			state[a.name] = a.placeholder(changed)
			continue
		default: // a rotation of the cluster secret also changes fingerprints
			next = a.placeholder(changed)
		}
		same, err := r.isStored(ctx, stored, a, v)
		switch {
		case err != nil:
			return err
		case !same:
			state[a.name] = next
		case a.secret != nil:
			diags.Append(saveFingerprint(ctx, private, a)...)
		}
	}
	return nil
}

// isStored reports whether setting one attribute to v would leave the stored object unchanged. It uses a dry run, because only
// the server knows its secrets and how it normalizes values. A value that the server rejects is not the stored one.
func (r *objectResource) isStored(ctx context.Context, stored *adminv1.Object, a attribute, v tftypes.Value) (bool, error) {
	current := r.kind.encode(stored)
	trial := maps.Clone(current)
	trial[a.name] = v
	o, err := r.kind.decode(trial)
	if err != nil {
		return false, nil
	}
	req := &adminv1.ApplyObjectsRequest{Objects: []*adminv1.Object{o}, DryRun: true, Review: a.secret == nil, TakeOver: true}
	res, err := r.client.apply(ctx, req)
	switch change := r.changeIn(res); {
	case len(problemsOf(err)) > 0 || connect.CodeOf(err) == connect.CodePermissionDenied ||
		connect.CodeOf(err) == connect.CodeInvalidArgument:
		return false, nil
	case err != nil:
		return false, err
	case change == nil:
		return true, nil
	case a.secret != nil:
		return !slices.Contains(change.GetFields(), a.name), nil
	default:
		return r.kind.encode(change.GetAfter())[a.name].Equal(current[a.name]), nil
	}
}

// ModifyPlan computes the plan, and has the registry validate and preview its change.
func (r *objectResource) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, res *resource.ModifyPlanResponse) {
	destroys := req.Plan.Raw.IsNull()
	if !destroys {
		r.planValues(ctx, req, res)
	}
	if r.client == nil || res.Diagnostics.HasError() || res.Plan.Raw.Equal(req.State.Raw) {
		return
	}
	previous, replaces := textOf(valuesOf(req.State.Raw)[idAttribute]), len(res.RequiresReplace) > 0
	if destroys || replaces {
		r.previewDeletion(ctx, previous, &res.Diagnostics)
	}
	if !destroys && !res.Diagnostics.HasError() {
		r.previewWrite(ctx, valuesOf(req.Config.Raw), valuesOf(res.Plan.Raw), previous, replaces, &res.Diagnostics)
	}
}

// planValues computes the whole plan. An attribute keeps its value in the state if the configuration means the same.
//
// Terraform plans again during the apply, when all values are known, and rejects a different result for a value that was
// known before. Each attribute is therefore planned independently of the others.
func (r *objectResource) planValues(ctx context.Context, req resource.ModifyPlanRequest, res *resource.ModifyPlanResponse) {
	config, prior, known := valuesOf(req.Config.Raw), valuesOf(req.State.Raw), req.Config.Raw.IsFullyKnown()
	plan, err := r.plan(ctx, config, prior, known)
	if err != nil {
		r.report(&res.Diagnostics, "plan", textOf(prior[idAttribute]), err)
		return
	}
	for _, a := range r.kind.attributes() {
		if a.isRequiredUnlessImported && isEmpty(plan[a.name]) {
			r.report(&res.Diagnostics, "plan", textOf(prior[idAttribute]), &attributeError{a.name, errEmpty})
		}
	}
	plan[idAttribute], plan[managerAttribute] = unknown(tftypes.String), unknown(tftypes.String)
	r.kind.setStopped(plan, "")
	if r.client != nil {
		plan[managerAttribute] = textValue(r.client.source)
	}
	if !req.State.Raw.IsNull() {
		plan[idAttribute] = prior[idAttribute]
		unchanged := prior[stoppedAttribute].IsNull()
		for _, a := range r.kind.attributes() {
			unchanged = unchanged && plan[a.name].Equal(prior[a.name])
			if a.renames {
				plan[idAttribute] = plan[a.name]
			}
			if a.replaces != nil && a.replaces(prior[a.name], plan[a.name]) {
				res.RequiresReplace.Append(path.Root(a.name))
			}
		}
		// An imported object without a source is taken over with its first change. An object of another source is taken
		// over at once, because that source could prune it.
		switch unmanaged := textOf(prior[managerAttribute]) == ""; {
		case unchanged && (unmanaged || r.client == nil):
			plan[managerAttribute] = prior[managerAttribute]
		case unmanaged && !known:
			plan[managerAttribute] = unknown(tftypes.String)
		}
	}
	res.Plan.Raw = plan.as(req.Plan.Raw.Type())
}

// plan returns the planned values of the kind's attributes. prior is empty for a new resource.
func (r *objectResource) plan(ctx context.Context, config, prior values, known bool) (values, error) {
	wanted, err := r.kind.canonical(config)
	if err != nil {
		return nil, err
	}
	previous, _ := r.kind.canonical(prior) // an invalid value differs
	plan := values{}
	for _, a := range r.kind.attributes() {
		v, before := config[a.name], prior[a.name]
		switch {
		case !v.IsNull():
		case a.secret != nil:
			v = planOmittedSecret(a, before)
		case a.derived && !known:
			v = unknown(a.typ)
		default:
			v = wanted[a.name]
		}
		plan[a.name] = v
		if before.IsNull() || !v.IsFullyKnown() || v.Equal(before) {
			continue
		}
		same := (isEmpty(v) && isEmpty(before)) || (a.secret == nil && wanted[a.name].Equal(previous[a.name]))
		if !same && r.client != nil && !a.identifies && (a.secret == nil || a.is(before, imported)) {
			if same, err = r.isStoredNow(ctx, prior, a, v); err != nil {
				return nil, err
			}
		}
		if same {
			plan[a.name] = before
		}
	}
	return plan, nil
}

// planOmittedSecret returns the planned value of a secret that the configuration omits.
func planOmittedSecret(a attribute, before tftypes.Value) tftypes.Value {
	switch {
	case a.is(before, imported):
		return before
	case a.generate == nil:
		return a.placeholder("")
	case before.IsNull() || a.is(before, changed):
		return unknown(a.typ)
	}
	return before
}

// isStoredNow reports whether v and the value in the state both describe the stored object.
func (r *objectResource) isStoredNow(ctx context.Context, state values, a attribute, v tftypes.Value) (bool, error) {
	stored, err := r.client.find(ctx, r.kind, textOf(state[idAttribute]))
	if stored == nil {
		return false, err
	}
	same, err := r.isStored(ctx, stored, a, v)
	if !same {
		return false, err
	}
	return r.isStored(ctx, stored, a, state[a.name]) // the state may be older than a saved plan
}

// privateState is the part of a resource's state that Terraform does not show. It has the fingerprint of each secret.
type privateState interface {
	GetKey(ctx context.Context, key string) ([]byte, diag.Diagnostics)
	SetKey(ctx context.Context, key string, value []byte) diag.Diagnostics
}

func saveFingerprint(ctx context.Context, private privateState, a attribute) diag.Diagnostics {
	encoded, _ := json.Marshal((*a.secret).GetFingerprint()) // a string can always be encoded
	return private.SetKey(ctx, a.name, encoded)
}

// savedFingerprint returns "" if the state has no fingerprint. The server then compares the secret.
func savedFingerprint(ctx context.Context, private privateState, a attribute) (fingerprint string) {
	encoded, _ := private.GetKey(ctx, a.name)
	_ = json.Unmarshal(encoded, &fingerprint)
	return fingerprint
}
