# What every machine of the site gets.
kind: profile
name: base
cfg:
  selector: site=lab
  node:
    vars: { domain: lab.example }
    users:
      deploy:
        shell: /bin/bash
        # Replace this with your own key.
        authorizedKeys: [ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIExampleExampleExampleExampleExampleExample0 deploy]
    files:
      hosts: { path: /etc/hosts, templateFile: templates/hosts.j2 }
