rules:
  - {name: builds, repositories: "$project/**", tags: "build-*", keep: {newest: 5}, delete: {after: 1s}}
  - {name: latest, repositories: "$project/**", tags: latest, delete_replaced: {after: 1s}}
