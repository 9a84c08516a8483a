package admin

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// renameService implements RenameService.
type renameService struct {
	verdictService
	access         *accessService
	readOnly       error
	hasTokenServer bool
}

// replicatedCopyAdvice explains how to repeat a rename on a replication target. Arguments 2 and 3 are the old and the new name.
const replicatedCopyAdvice = "If replication created %[3]s, do not delete it: replicated deletions would remove its tags at both sites. " +
	"Instead, run and pause the rules of both sites, and run `pontoon repo rename %[3]s %[3]s-copy`, " +
	"`pontoon repo alias delete %[3]s` and `pontoon repo rename %[2]s %[3]s`. " +
	"Then resume and run the rules, starting with the rule that copies to this site"

func (s renameService) RenameRepository(
	ctx context.Context, req *adminv1.RenameRepositoryRequest,
) (*adminv1.RenameRepositoryResponse, error) {
	from, to := req.GetRepository(), req.GetNewName()
	if err := cmp.Or(meta.ParseRepository(from), meta.ParseRepository(to)); err != nil {
		return nil, err
	}
	rename := &metav1.StartRename{From: from, Repository: to}
	start := &metav1.Command{Envelope: envelope(ctx), Kind: &metav1.Command_StartRename{StartRename: rename}}
	out := &adminv1.RenameRepositoryResponse{}
	err := s.access.viewAccounts(ctx, from, func(v callerView, known accounts) error {
		if err := cmp.Or(v.authorize(policy.Administer, to), s.readOnly, v.checkNotHostname(to)); err != nil {
			return err
		}
		if last, _ := v.Rename(from); isCopying(last) && last.GetTo() == to { // the View retains a storage error
			out.Id = last.GetStarted().GetIndex()
			return nil
		}
		complete, err := v.tryRename(start)
		_, absent := v.Repository(to) // the View retains a storage error
		if absent == nil && from != to && meta.KindOf(err) == metav1.Kind_KIND_CONFLICT {
			return fmt.Errorf("%w. "+replicatedCopyAdvice, err, from, to)
		}
		if err != nil || !req.GetDryRun() {
			return err
		}
		out.Preview, err = renamePreview{v, from, to, s.throttleIfLong(ctx)}.build(known, complete)
		if s.hasTokenServer {
			out.Preview.Warnings = append(out.Preview.Warnings,
				"clients of the token server (auth.token) can no longer pull the old name, unless it grants both names in one token")
		}
		return err
	})
	if err == nil && out.GetPreview() != nil {
		pulls := s.newPullPreview(func(fn func(callerView) error) error { return viewAsCaller(ctx, s.ledger, from, fn) })
		pulls.rename = start.GetStartRename()
		out.Preview.Pulls, err = pulls.run(ctx, pagedPreviewTimeout)
	}
	if err != nil || req.GetDryRun() || out.GetId() != 0 {
		return out, err
	}
	result, err := propose(ctx, s.ledger, start)
	return &adminv1.RenameRepositoryResponse{Id: result.GetIndex()}, err
}

func isCopying(r *metav1.Rename) bool { return r.GetState() == metav1.RenameState_RENAME_STATE_COPYING }

func (s renameService) GetRename(ctx context.Context, req *adminv1.GetRenameRequest) (*adminv1.GetRenameResponse, error) {
	name := req.GetRepository()
	if err := meta.ParseRepository(name); err != nil {
		return nil, err
	}
	out := &adminv1.GetRenameResponse{}
	return out, viewAsCaller(ctx, s.ledger, "", func(v callerView) error {
		if last, err := v.Rename(name); err == nil { // the View retains a storage error
			out.Rename = v.showRename(last)
		}
		alias, err := v.Alias(name)
		if v.isAlias(name) {
			out.Alias = v.showAlias(alias)
		}
		if err != nil || !v.rights.Allows(policy.Pull, name) {
			return err
		}
		former, err := v.AliasesOf(name)
		for _, alias := range former {
			if v.rights.Allows(policy.List, alias.GetName()) {
				out.FormerNames = append(out.FormerNames, v.showAlias(alias))
			}
		}
		return err
	})
}

// showRename returns the part of a rename that the caller may see, or nil. A failure describes the rules of the new name.
func (v callerView) showRename(r *metav1.Rename) *adminv1.RenameProgress {
	if !v.rights.Allows(policy.Administer, r.GetFrom()) || (!isCopying(r) && !v.rights.Allows(policy.Administer, r.GetTo())) {
		return nil
	}
	return &adminv1.RenameProgress{
		Id: r.GetStarted().GetIndex(), NewName: v.ifPullable(r.GetTo()),
		State:  strings.ToLower(strings.TrimPrefix(r.GetState().String(), "RENAME_STATE_")),
		Copied: r.GetCopied(), Total: r.GetTotal(), WaitingFor: r.GetWaitingFor(), Failure: r.GetFailure(),
	}
}

func (v callerView) showAlias(a *metav1.Alias) *adminv1.RepositoryAlias {
	return &adminv1.RepositoryAlias{
		Name: a.GetName(), Target: v.ifPullable(a.GetTarget()),
		Created: stampTime(a.GetCreated()), LastUsed: timestampOf(a.GetLastUsed()), Pulls: a.GetPulls(),
	}
}

// explainAlias adds the new name of a repository to a KIND_UNKNOWN error, if the caller may know it.
func (v callerView) explainAlias(repository string, err error) error {
	if meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return err
	}
	if current := v.Access().Resolve(repository); current != repository && v.rights.Allows(policy.Pull, current) {
		return fmt.Errorf("%w; %s was renamed to %s", err, repository, current)
	}
	return err
}

// isAlias reports whether a name is an alias, and the caller may know that.
func (v callerView) isAlias(name string) bool {
	current := v.Access().Resolve(name)
	return current != name && (v.rights.Allows(policy.List, name) || v.rights.Allows(policy.Pull, current))
}

// checkAliasAccess is CheckAccess for an alias. It names no rule, because that could reveal the new name.
func (v callerView) checkAliasAccess(out *adminv1.CheckAccessResponse, rights policy.Rights, access policy.Access) error {
	if access.Verb == verbMove {
		access.Verb = policy.Push
	}
	out.Warnings = append(out.Warnings, v.aliasWarning(access.Repository))
	if err := v.Access().JudgeAlias(rights, access); err != nil {
		out.Reason = err.Error()
		return unlessDenial(err)
	}
	out.Allowed, out.Reason = true, fmt.Sprintf("%s may %s %s", rights.Subject(), access.Verb, access.Repository)
	return nil
}

// ifPullable returns the name of a repository if the caller may pull from it, and otherwise "".
func (v callerView) ifPullable(repository string) string {
	if !v.rights.Allows(policy.Pull, repository) {
		return ""
	}
	return repository
}

func (s renameService) CancelRename(ctx context.Context, req *adminv1.CancelRenameRequest) (*adminv1.CancelRenameResponse, error) {
	if err := meta.ParseRepository(req.GetRepository()); err != nil {
		return nil, err
	}
	if err := viewAsCaller(ctx, s.ledger, req.GetRepository(), func(callerView) error { return nil }); err != nil {
		return nil, err
	}
	cancel := &metav1.CancelRename{From: req.GetRepository(), Started: req.GetId()}
	_, err := propose(ctx, s.ledger, &metav1.Command{Kind: &metav1.Command_CancelRename{CancelRename: cancel}})
	return &adminv1.CancelRenameResponse{}, err
}

func (s renameService) ListAliases(ctx context.Context, req *adminv1.ListAliasesRequest) (*adminv1.ListAliasesResponse, error) {
	in, patternErr := parsePattern(cmp.Or(req.GetRepositories(), policy.Everything))
	n, err := pageSize(req.GetPageSize())
	if err := cmp.Or(patternErr, err); err != nil {
		return nil, err
	}
	out := &adminv1.ListAliasesResponse{}
	return out, viewAsCaller(ctx, s.ledger, "", func(v callerView) error {
		for after := req.GetPageToken(); ; { // a page ends with a visible alias, because its name is the token
			page, more, err := v.Aliases(in.prefix(), after, maxPageSize)
			for _, alias := range page {
				after = alias.GetName()
				if in.covers(after) && v.rights.Allows(policy.List, after) {
					out.Aliases = append(out.Aliases, v.showAlias(alias))
				}
				if len(out.GetAliases()) == n {
					out.NextPageToken = after
					return err
				}
			}
			if err := cmp.Or(err, ctx.Err()); err != nil || !more {
				return err
			}
		}
	})
}

func (s renameService) RemoveAlias(ctx context.Context, req *adminv1.RemoveAliasRequest) (*adminv1.RemoveAliasResponse, error) {
	name := req.GetRepository()
	if err := meta.ParseRepository(name); err != nil {
		return nil, err
	}
	remove := &metav1.Command{Kind: &metav1.Command_RemoveAlias{RemoveAlias: &metav1.RemoveAlias{Name: name}}}
	out := &adminv1.RemoveAliasResponse{}
	err := viewAsCaller(ctx, s.ledger, name, func(v callerView) error {
		alias, readErr := v.Alias(name)
		out.Alias = v.showAlias(alias)
		_, err := v.try(ctx, remove)
		return cmp.Or(s.readOnly, readErr, err)
	})
	if err == nil && !req.GetDryRun() {
		_, err = propose(ctx, s.ledger, remove)
	}
	return out, err
}
