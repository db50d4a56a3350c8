web_group: adm
