package oci

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The state machine enforces signature and vulnerability policies when a tag moves (META-18). This file enforces them on
// pulls, and adds their warnings to responses.

// evaluatePolicy evaluates the policy for the pull of a manifest. body is nil unless the caller has read it. Scanners are
// exempt, and so is a HEAD by digest that is not a pull.
func (c *call) evaluatePolicy(v *meta.View, d meta.Digest, body []byte) (meta.Pull, error) {
	if !v.HasVerdictRules(c.name) || c.isScanner() {
		return meta.Pull{}, nil
	}
	tag := c.requestedTag()
	if tag == "" && c.r.Method == http.MethodHead && !c.isRuntimePull() {
		return meta.Pull{}, nil
	}
	if body == nil {
		var err error
		if body, err = v.ManifestBody(d); err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN { // a large body is in the store
			return meta.Pull{}, err
		}
	}
	return v.JudgePullOf(c.name, tag, d, body, time.Now().UnixNano())
}

// enforcePolicy denies a pull, holds it until a scan has completed, or adds warnings to its response.
func (c *call) enforcePolicy(info *manifestInfo) (err error) {
	if !info.policy.Evaluated {
		return nil
	}
	evaluate := func(v *meta.View) (err error) {
		c.resolveAlias(v)
		info.policy, err = c.evaluatePolicy(v, info.digest, info.body)
		return err
	}
	if info.blob != nil { // the first evaluation did not have the body
		if info.body, err = (storedBlob{c, info.digest, info.blob}).readManifest(); err != nil {
			return c.retryableIfProxied(err)
		}
		if err := c.reserveForParsing(info.body); err != nil {
			return err
		}
		if err := c.Ledger.View(c.r.Context(), meta.Read{Local: true}, evaluate); err != nil {
			return err
		}
	}
	err = c.policyDenial(info.policy)
	if meta.KindOf(err) == metav1.Kind_KIND_PENDING && (info.policy.FailClosed || info.policy.AwaitsVEX) {
		// Only the body stays reserved between evaluations.
		bodySize := int64(len(info.body))
		parsingCost := max(c.memory.Size()-bodySize, 0)
		c.memory.Resize(bodySize)
		c.memory.DisableWaiting()
		err = c.heldPulls.Until(c.r.Context(), c.Ledger, err, func(v *meta.View) error {
			if err := c.memory.Grow(c.r.Context(), parsingCost); err != nil {
				return c.policyDenial(info.policy) // still pending, so the next poll retries
			}
			defer c.memory.Resize(bodySize)
			if err := evaluate(v); err != nil {
				return err
			}
			return c.policyDenial(info.policy)
		})
	}
	if err == nil {
		c.warnOfPolicy(info.policy.Warning)
		c.warnOfPolicy(info.policy.FailOpen)
	}
	return err
}

// policyDenial returns the policy's error unless the request is exempt.
func (c *call) policyDenial(p meta.Pull) error {
	applies := c.r.Method == http.MethodGet || (p.DeniesLocalCopy && c.isRuntimePull())
	if p.Refusal == nil || !applies {
		return nil
	}
	return p.Denial(c.mayPush())
}

// isRuntimePull reports whether a HEAD is the pull of a container runtime, which sends nothing else if it has the image. containerd
// also sends HEAD before a push, possibly before it logs in, but then names only the media type that it pushes.
func (c *call) isRuntimePull() bool {
	return c.isRuntime() && strings.Count(strings.Join(c.r.Header["Accept"], ","), "application/") > 1
}

func (c *call) isRuntime() bool {
	return slices.ContainsFunc(containerRuntimes, func(prefix string) bool { return strings.HasPrefix(c.r.UserAgent(), prefix) })
}

// warnIfUnscanned warns a pusher that a vulnerability rule let the image pass without a scan. The local state already
// includes the push (CLUSTER-2).
func (m pushedManifest) warnIfUnscanned() {
	if len(m.tags) == 0 {
		return
	}
	_ = m.Ledger.View(m.r.Context(), meta.Read{Local: true}, func(v *meta.View) error { // the push has succeeded in any case
		text, err := v.FailOpenWarning(m.name, m.tags, m.Digest, time.Now().UnixNano())
		m.warnOfPolicy(text)
		return err
	})
}

func (c *call) warnOfPolicy(text string) {
	if text != "" {
		c.warn(text)
	}
}
