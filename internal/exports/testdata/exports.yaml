# Home directories
exports:
  - path: /main/home
    clients:
      - 192.0.2.0/24(rw,sync,no_subtree_check)
      - admin.example.com(rw,no_root_squash)
  - path: /main/café data
    options: [ro, all_squash]
    clients: ["@lab", "*.example.com(anonuid=150)"]
  - path: /main/café data
    clients: 2001:db8::/32(sec=krb5p,rw,fsid=7)
  - path: /pub#1
    clients: "*"
