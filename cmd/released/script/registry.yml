projects: [{name: shop}]
members: {shop: {"user:ann": admin}}
robots: [{name: shop/deploy, role: viewer}]
immutable_tags: [{name: shop/releases, tags: v*}]
quotas: [{project: shop, tags: 100}]
retention:
  rules: [{name: releases, repositories: "**", tags: v*, keep: always}]
