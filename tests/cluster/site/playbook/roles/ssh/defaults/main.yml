ssh_root_login: yes
ssh_port: 22
