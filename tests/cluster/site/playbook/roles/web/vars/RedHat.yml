web_folder: /etc/nginx/conf.d
__web_group: nginx
