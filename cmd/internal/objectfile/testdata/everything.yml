# Uses every key. The tests fail if a field of the API or a key of the schema is missing here.
projects:
  - {name: team, description: "The team: \e[31m#1 \u202e🚢", visibility: public}
members:
  team: {"user:ann": admin, "robot:team/ci": viewer}
  team-b: {"group:sre": developer}
groups:
  sre: [user:ann, user:bob]
  nobody-yet: []
rules:
  - {name: sre, who: [group:sre, robot:deploy], role: developer, repositories: "**", tags: [dev-*, "1.10"]}
remove_initial_rule: true
robots:
  - name: deploy
    description: Deploys
    from: 10.0.0.0/8
    trust: [{issuer: github, claims: {repository_id: "42"}}]
    disabled: true
    owner_may_enable: true
    owner: team/**
  - {name: team/ci, role: developer, repositories: team/app, tags: dev-*, secret: {env: ROBOT}, secret_expires: "2100-01-31T12:00:00.5Z"}
protect:
  - {name: releases, repositories: "**", tags: v*, except_tags: "*-rc*", move: nobody, delete: group:sre}
immutable_tags:
  - {name: team/stable, repositories: team/app, tags: stable*, except_tags: stable-rc, move: anyone, delete: robot:ci}
  - {name: team/default, tags: v*, owner: team/**}
retention:
  schedule: "@daily"
  approve_above: 20%
  projects:
    team: {schedule: 0 3 * * *, approve_above: 50%}
  rules:
    - {name: all, repositories: "**", tags: v*, keep: always}
    - name: dev
      repositories: team/**
      except_repositories: team/base
      tags: dev-*
      except_tags: dev-0
      keep: {newest: 5, last_pulled: 2, count: images, pushed: 1d12h30m, pulled: 30d}
      delete: {after: 7d}
      delete_replaced: {after: 1d}
      registry_wide: true
require:
  - {name: signed, repositories: team/**, tags: prod-*, signed_by: [release, acme], pulls: refuse}
  - {name: team/both, signed_by_all: [corp, team/ci]}
signers:
  - {name: release, key: cosign.pub, repositories: team/**, except_repositories: team/toys}
  - {name: acme, notation: {trust_policy: notation/trustpolicy.json, trust_store: notation/truststore}}
  - {name: team/corp, certificate: {roots: ca.pem, subject: ci@example.com}}
  - {name: any-corp, certificate: {roots: ca.pem, subject_pattern: .*@example.com}}
  - {name: team/ci, keyless: {trusted_root: trusted_root.json, issuer: "https://ci.test", subject: ci}}
  - {name: any-ci, keyless: {trusted_root: trusted_root.json, issuer: "https://ci.test", subject_pattern: .*}}
gates:
  - {name: sound, repositories: "**", tags: prod-*, severity: high, ignore_unfixed: true, grace: 7d, pulls: refuse, unscanned: deny, project_exemptions: deny, pushes: allow}
quotas:
  - {project: "*", bytes: 1.5TB, tags: 1000, trash: 100GiB, unreferenced: 1025}
remotes:
  - {name: hub, url: "https://hub.test", user: ann, password: {env: PASSWORD}, ca: ca.pem, client_cert: {file: ca.pem}, client_key: {env: KEY}, requests: 0.5, bandwidth: 100Mbit/s, shared: true}
  - {name: team/ecr, url: "https://ecr.test", ecr: true, aws_region: eu-west-1, aws_role: "arn:aws:iam::123456789012:role/pull", aws_external_id: {env: EXTERNAL}}
caches:
  - {prefix: hub, remote: hub, upstream: library, allow: library/*, ns: docker.io, tag_ttl: 0, max_stale: 1d, keep: 0, size: 500GiB, min_age: 3d, keep_removed_tags: true}
mirrors:
  - {name: team/dr, source: team/**, target: "hub:", tags: v*, except_tags: "*-rc*", overwrite: never, delete: true, bandwidth: 20MiB/s, requests: 10, paused: true}
  - {name: team/nightly, source: team/**, target: "hub:acme/**", events: false, schedule: "@daily"}
  - {name: team/alpine, source: "hub:library/alpine", target: team/alpine}
webhooks:
  - name: team/ci
    url: "https://ci.test/hook"
    repositories: team/app
    actions: [tag.push, tag.delete]
    format: harbor
    secret: {env: SIGNING}
    headers: [{name: X-Team, value: team}, {name: Authorization, env: TOKEN}]
    tags: v*
    except_tags: "*-rc*"
    timeout: 1m
    all_pushes: true
    http_proxy: true
exemptions:
  - {name: team/xz, id: CVE-2024-3094, reason: xz is never run, until: "2999-01-31"}
descriptions:
  - {repository: team/app, description: The shop, readme: "# Shop\n\n    make run\n"}
