from django.db import models


class Photo(models.Model):
    id = models.IntegerField(primary_key=True)
    caption = models.TextField()
