init version=11
term n=1
put_node {node {id: "a" address: "a:7947"}}
put_node {node {id: "a" address: "a:7947" region: "eu-1a"}}
put_node {node {id: "a" address: "a:7947" region: "eu-1b"}}
