package kube

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"slices"
	"syscall"
	"time"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// pod is the simulated kubelet's state for one pod (see "Pod Lifecycle" on kubernetes.io).
//
//	boot ─► startup probe ─► readiness and liveness probes ─► delete: preStop ─► SIGTERM ─► gone
type pod struct {
	*container
	from core.PodTemplateSpec
	spec core.Container
	// projected holds the ConfigMap and Secret volumes, by directory.
	projected  map[string]*core.ProjectedVolumeSource
	main, hook *process
	restarts   int

	startup, liveness, readiness prober
	// ready and deleted are the times at which the pod entered these states, or zero.
	ready, deleted time.Time
	signalled      bool
}

// prober is the state of a probe. Before its first result, it has neither passed nor failed.
type prober struct {
	due            time.Time
	misses         int32
	passed, failed bool
}

func seconds[N int32 | int64](n N) time.Duration { return time.Duration(n) * time.Second }

func (p *pod) boot() {
	command := p.spec.Command
	if len(command) == 0 {
		command = []string{entrypoint}
	}
	p.main = p.start(slices.Concat(command, p.spec.Args)...)
	p.startup, p.liveness, p.readiness, p.ready = prober{}, prober{}, prober{}, time.Time{}
}

// sync advances the pod's lifecycle and reports whether the pod has terminated.
func (p *pod) sync() (gone bool) {
	switch {
	case !p.deleted.IsZero():
		return p.terminate()
	case p.main.ended():
		p.restarts++
		must(p.t, unless(p.restarts < 3, "%s ends again and again", p.name))
		p.boot()
	case !p.startup.passed:
		p.probe(&p.startup, p.spec.StartupProbe)
	default:
		p.probe(&p.liveness, p.spec.LivenessProbe)
		p.probe(&p.readiness, p.spec.ReadinessProbe)
	}
	must(p.t, unless(!p.startup.failed && !p.liveness.failed, "%s would be killed by a probe", p.name))
	if !p.readiness.passed {
		p.ready = time.Time{}
	} else if p.ready.IsZero() {
		p.ready = time.Now()
	}
	return false
}

func (p *pod) probe(is *prober, probe *core.Probe) {
	if time.Now().Before(is.due) {
		return
	}
	is.due = time.Now().Add(seconds(probe.PeriodSeconds))
	client := http.Client{Timeout: seconds(probe.TimeoutSeconds),
		Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	res, err := client.Get(fmt.Sprintf("%s://%s:%d%s", probe.HTTPGet.Scheme, p.addr, p.port(probe.HTTPGet.Port), probe.HTTPGet.Path))
	if err == nil {
		res.Body.Close()
	}
	if err == nil && res.StatusCode < 400 {
		is.misses, is.passed, is.failed = 0, true, false
	} else if is.misses++; is.misses >= probe.FailureThreshold {
		is.passed, is.failed = false, true
	}
}

func (p *pod) port(port intstr.IntOrString) int32 {
	for _, declared := range p.spec.Ports {
		if declared.Name == port.StrVal || declared.ContainerPort == port.IntVal {
			return declared.ContainerPort
		}
	}
	p.t.Fatalf("%s has no port %s", p.name, &port)
	return 0
}

func (p *pod) delete() {
	if !p.deleted.IsZero() {
		return
	}
	p.deleted, p.ready = time.Now(), time.Time{}
	if hooks := p.spec.Lifecycle; hooks != nil && hooks.PreStop != nil {
		p.hook = p.start(hooks.PreStop.Exec.Command...)
	}
}

func (p *pod) terminate() (gone bool) {
	switch {
	case p.main.ended():
		if p.hook != nil {
			p.hook.kill() // a hook ends with its container
			p.t.Logf("%s is gone after %v; its hook said %q", p.name, time.Since(p.deleted).Round(time.Second), p.hook.output())
		}
		must(p.t, unless(p.main.succeeded(), "%s ended with %v", p.name, p.main.cmd.ProcessState))
		p.unplug()
		return true
	case time.Since(p.deleted) > seconds(*p.from.Spec.TerminationGracePeriodSeconds):
		p.t.Fatalf("%s outlives its grace period", p.name)
	case !p.signalled && (p.hook == nil || p.hook.ended()):
		p.signalled = true
		p.main.cmd.Process.Signal(syscall.SIGTERM)
	}
	return false
}
